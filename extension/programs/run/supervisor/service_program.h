// A program that is no child of the process that watches it. The service manager signals it and its remaining processes.
#pragma once

#include <optional>
#include <string>

#include "codec/base/clock.h"
#include "extension/programs/run/supervisor/program.h"

namespace dqlite::launcher {

// True if a service manager has started this process. The process must then become the program, because readiness
// notifications, passed sockets and $MAINPID are tied to its ID.
bool is_started_as_service();
// True if the environment variable has the ID of `process`.
bool variable_names_process(const char* name, pid_t process);
// Sends lines such as READY=1 to the service manager, if it listens for them.
void notify_service_manager(const std::string& lines);

class ServiceProgram : public Program {
 public:
  explicit ServiceProgram(WatchedProgram program);

  void end_as_failed() override;
  bool has_ended(pid_t node) override;
  [[nodiscard]] Wait next_wait() const override;

 private:
  [[nodiscard]] bool has_exited() const;

  const pid_t pid_;
  const bool owns_group_;
  const int pidfd_;  // -1 before Linux 5.3
  std::optional<Clock::time_point> exited_at_;
};

}  // namespace dqlite::launcher
