#include "extension/programs/run/supervisor/service_program.h"

#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <string>

#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/process_table.h"
#include "extension/programs/run/supervisor/program_signals.h"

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

void notify_service_manager(const std::string& lines) {
  const char* variable = std::getenv("NOTIFY_SOCKET");
  const std::string path = variable != nullptr ? variable : "";
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  if (path.empty() || path.size() > sizeof address.sun_path) return;

  path.copy(address.sun_path, path.size());
  if (path.front() == '@') address.sun_path[0] = 0;  // the abstract namespace
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + path.size());

  const int socket = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  ::sendto(socket, lines.data(), lines.size(), MSG_DONTWAIT | MSG_NOSIGNAL,
           reinterpret_cast<sockaddr*>(&address), size);
  ::close(socket);
}

ServiceProgram::ServiceProgram(WatchedProgram program)
    : pid_(program.pid),
      owns_group_(program.owns_group),
      pidfd_(static_cast<int>(::syscall(SYS_pidfd_open, pid_, 0))) {}

// systemd takes an exit after SIGTERM for a success, so Restart=on-failure would leave the service down.
void ServiceProgram::end_as_failed() {
  if (has_exited()) return;

  const Status killed = send_signal(pid_, SIGKILL);
  if (!killed.is_ok()) print_problem(LOG_ERR, killed.message());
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
