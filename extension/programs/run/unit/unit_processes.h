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
#include "extension/programs/run/unit/notify_socket.h"
#include "extension/programs/run/unit/unit_description.h"

namespace dqlite::launcher {

// Becomes the command. Returns an exit status if that fails.
using Launch = std::function<int(const std::vector<std::string>&)>;

class UnitProcesses {
 public:
  UnitProcesses(const UnitDescription& unit, Launch launch);

  // `directory` is the node's.
  Status start_main(const std::string& directory);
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

  // True if any process of the run is left.
  [[nodiscard]] bool has_processes() const;

  // Signals the processes that KillMode= names.
  void signal_service(int signal);
  void signal_all(int signal);
  void kill_command() const;
  // Must be called before this process exits.
  void close() const { notify_socket_.remove(); }

 private:
  Result<pid_t> spawn(const std::vector<std::string>& words, const char* variable, const std::string& value);
  void handle_events(int timeout_ms);
  void read_notifications();
  void handle_exit(pid_t child, int status);
  void handle_main_exit(int status);
  void finish_reload();
  [[nodiscard]] bool is_main_out_of_sight() const;
  void check_main();
  [[nodiscard]] bool is_service_process(pid_t process) const;
  [[nodiscard]] pid_t process_in_pid_file() const;
  bool follow(pid_t successor);
  [[nodiscard]] std::vector<pid_t> service_children() const;
  void find_daemon();
  void signal_main(int signal);

  const UnitDescription& unit_;
  const Launch launch_;
  const pid_t supervisor_;
  const BlockedSignals signals_;
  NotifySocket notify_socket_;

  pid_t main_ = 0;         // 0 after its exit, or if it is unclear which process of a daemon is the main one
  pid_t predecessor_ = 0;  // an earlier main process that is a child of this one, and has not exited
  pid_t command_ = 0;
  bool may_be_reloading_ = false;
  std::optional<int> postponed_status_;  // of a main process that has exited during a reload
  bool has_started_ = false;
  bool is_signaled_ = false;
  int stop_request_ = 0;
  std::optional<int> main_status_;
  std::optional<int> command_status_;
};

}  // namespace dqlite::launcher
