// The processes of one run of a service: starts them, follows the main one, and passes the supervisor's signals on to it.
//
// The calling process must be a child of the supervisor, and have one thread. It blocks all signals, and adopts daemons.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/unit/unit_description.h"

namespace dqlite::launcher {

// Becomes the command. Returns an exit status if that fails.
using Launch = std::function<int(const std::vector<std::string>&)>;

class UnitProcesses {
 public:
  UnitProcesses(const UnitDescription& unit, Launch launch);

  Status start_main();
  // Starts ExecStartPost= or ExecStop=. The previous command must have ended.
  Status start_command(const std::vector<std::string>& words);
  // Handles events until `is_done` is true, which is returned, or until the deadline.
  bool wait_until(const std::function<bool()>& is_done, Deadline deadline = Deadline::max());

  // True once the daemon has been forked, or has sent READY=1, as its type demands.
  [[nodiscard]] bool has_started() const { return has_started_; }
  // These two return the result of waitpid(), or nothing while the process runs.
  [[nodiscard]] std::optional<int> main_status() const { return main_status_; }
  [[nodiscard]] std::optional<int> command_status() const { return command_status_; }
  // Returns the first signal with which the supervisor has asked for a stop, or 0.
  [[nodiscard]] int stop_request() const { return stop_request_; }

  // Signals the processes that KillMode= names.
  void signal_service(int signal);
  void kill_command() const;

 private:
  Result<pid_t> spawn(const std::vector<std::string>& words, const char* variable, const std::string& value);
  Result<std::string> open_notify_socket();
  void handle_events(int timeout_ms);
  void handle_exit(pid_t child, int status);
  [[nodiscard]] std::vector<pid_t> service_children() const;
  void find_daemon();
  void signal_main(int signal);

  const UnitDescription& unit_;
  const Launch launch_;
  const pid_t supervisor_;
  const BlockedSignals signals_;
  int notify_socket_ = -1;

  pid_t main_ = 0;  // 0 after its exit, or if it is unclear which process of a daemon is the main one
  pid_t command_ = 0;
  bool has_started_ = false;
  bool is_signaled_ = false;
  int stop_request_ = 0;
  std::optional<int> main_status_;
  std::optional<int> command_status_;
};

}  // namespace dqlite::launcher
