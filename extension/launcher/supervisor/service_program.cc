#include "extension/launcher/supervisor/service_program.h"

#include <sys/syscall.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <string>

#include "extension/launcher/supervisor/process_setup.h"
#include "extension/launcher/supervisor/process_table.h"

namespace dqlite::launcher {
namespace {

constexpr int kServicePollMs = 100;
// The node must have stopped before systemd kills all processes, by default after 90 seconds.
constexpr std::chrono::seconds kServiceGroupTimeout{60};

}  // namespace

bool is_started_as_service() {
  const pid_t self = ::getpid();
  if (self == 1) return false;
  if (variable_names_process("SYSTEMD_EXEC_PID", self) || std::getenv("NOTIFY_SOCKET") != nullptr)
    return true;

  // Before version 248, systemd does not set SYSTEMD_EXEC_PID.
  const bool is_old_systemd =
      std::getenv("INVOCATION_ID") != nullptr && std::getenv("SYSTEMD_EXEC_PID") == nullptr;
  return is_old_systemd && ::getppid() == 1 && ::getsid(0) == self;
}

bool variable_names_process(const char* name, pid_t process) {
  const char* value = std::getenv(name);
  return value != nullptr && value == std::to_string(process);
}

ServiceProgram::ServiceProgram(WatchedProgram program)
    : pid_(program.pid),
      owns_group_(program.owns_group),
      pidfd_(static_cast<int>(::syscall(SYS_pidfd_open, pid_, 0))) {}

// systemd takes an exit after SIGTERM for a success, so Restart=on-failure would leave the service down.
void ServiceProgram::end_as_failed() {
  if (!has_exited()) ::kill(pid_, SIGKILL);
}

bool ServiceProgram::has_ended(pid_t) {
  if (!has_exited()) return false;
  if (!owns_group_) return true;

  if (!exited_at_) exited_at_ = Clock::now();
  return !is_group_running(pid_) || Clock::now() - *exited_at_ >= kServiceGroupTimeout;
}

Program::Wait ServiceProgram::next_wait() const {
  if (exited_at_ || pidfd_ < 0) return {.timeout_ms = kServicePollMs};
  return {.descriptor = pidfd_};
}

bool ServiceProgram::has_exited() const {
  if (exited_at_) return true;
  if (pidfd_ >= 0) return is_readable(pidfd_);
  return ::kill(pid_, 0) != 0 && errno == ESRCH;
}

}  // namespace dqlite::launcher
