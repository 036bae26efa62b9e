// The supervisor's side of `--forward`: a child process listens on the ports, and passes connections on to the program,
// wherever it runs. forward_route.h has the decisions, and relay_process.h that process.
#pragma once

#include <sys/types.h>

#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/cluster_lock.h"
#include "extension/programs/common/forward_route.h"
#include "extension/programs/run/single/relay_process.h"

namespace dqlite::launcher {

// Binds the port of each rule for a moment, and fails if this process is not permitted to.
Status check_forward_permission(const std::vector<ForwardRule>& rules);

class PortForwarder {
 public:
  // Without rules, no call has an effect.
  // `directory` and `barrier_path` are as for run_relay_process.
  PortForwarder(std::vector<ForwardRule> rules, std::string directory, std::string barrier_path)
      : router_(std::move(rules)), directory_(std::move(directory)), barrier_path_(std::move(barrier_path)) {}

  // Returns where other launchers forward to while this one runs the program, or an empty text.
  [[nodiscard]] std::string program_address() const { return router_.advertisement(); }
  // Returns why connections could not be passed on at the last call of `follow`, or an empty text.
  [[nodiscard]] const std::string& problem() const { return state_.problem; }
  // False while a port that this launcher should have cannot be bound. True if it leaves the port to a program, or has not tried yet.
  [[nodiscard]] bool listens() const { return listen_problem().empty(); }
  [[nodiscard]] const std::string& listen_problem() const { return state_.listen_problem; }
  // Returns which connections have waited for long, or an empty text.
  [[nodiscard]] const std::string& waits() const { return state_.waits; }
  // Returns the child process, or 0.
  [[nodiscard]] pid_t relay() const { return pid_; }

  // Called with each confirmed answer. Never blocks. `claim` is this launcher's.
  void follow(const codec::LockAnswer& answer, uint64_t claim, bool is_waiting);
  // Called before the program starts. Returns when the shared ports are free, or after a second if another process keeps one.
  // Connections that are held then go to that program.
  void yield_port();
  // Called before the program is asked to stop. New connections are then held for its successor (relay_port.h).
  void begin_program_stop();
  // Called after that. Returns true when SIGTERM would cut off no new connection, or at the latest after `limit` or kSettleTime.
  bool has_settled(Clock::duration limit);
  // Called when the program has ended, so that its closed port is not reported.
  void end_run();
  // Called before the launcher's last release. Closes the ports, and lets the open connections finish until `deadline`. Waits briefly
  // for the relay. Further calls, also of `follow`, have no effect.
  void stop(Deadline deadline);
  // Returns the connections that `stop` has returned (relay_connection.h).
  [[nodiscard]] const std::vector<uint64_t>& returned() const { return returned_; }
  // Called after the last release. Returns true if the launcher may exit. Kills the child process if its time is over.
  bool has_drained();
  // Makes the deadline of `stop` pass, if there is one.
  void end_drain();
  // Returns true if `child`, which has exited with `status`, was the child process.
  bool handle_exit(pid_t child, int status);

 private:
  void start_relay();
  [[nodiscard]] bool send_command(RelayCommand command);
  bool read_reports(Deadline deadline);
  void kill_relay();
  void forget_relay();

  ForwardRouter router_;
  const std::string directory_;
  const std::string barrier_path_;
  pid_t pid_ = 0;
  int socket_ = -1;
  RelayState state_;
  std::optional<Deadline> program_stops_since_;
  std::optional<Deadline> drain_until_;
  Deadline drain_notice_at_ = Deadline::max();
  std::vector<uint64_t> returned_;
  std::optional<Deadline> listed_until_;
  bool has_warned_of_fork_ = false;
  bool has_warned_of_loopback_ = false;
};

}  // namespace dqlite::launcher
