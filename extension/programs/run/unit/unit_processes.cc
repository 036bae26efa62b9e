#include "extension/programs/run/unit/unit_processes.h"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <cstring>
#include <utility>

#include "codec/base/io/small_file.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"

namespace dqlite::launcher {
namespace {

// The interval at which a wait with a deadline checks what no descriptor reports.
constexpr int kUnitPollMs = 50;

// Reads all notifications, because a full socket would block the program. Returns true if one says READY=1.
bool receive_readiness(int socket) {
  bool is_ready = false;
  std::array<char, 4096> text{};
  for (ssize_t size = 0; (size = ::recv(socket, text.data(), text.size(), MSG_DONTWAIT)) >= 0;)
    is_ready |= ("\n" + std::string(text.data(), static_cast<size_t>(size)) + "\n").find("\nREADY=1\n") !=
                std::string::npos;
  return is_ready;
}

}  // namespace

UnitProcesses::UnitProcesses(const UnitDescription& unit, Launch launch)
    : unit_(unit), launch_(std::move(launch)), supervisor_(::getppid()) {
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
}

// --- starting ---

Status UnitProcesses::start_main() {
  if (signals_.descriptor() < 0) return cannot_supervise();

  std::string socket;
  if (unit_.type == UnitDescription::Type::kNotify) {
    DQLITE_TRY_VALUE(socket, open_notify_socket());
  }
  DQLITE_TRY_VALUE(main_, spawn(unit_.start.words, "NOTIFY_SOCKET", socket));
  has_started_ = unit_.type == UnitDescription::Type::kSimple;
  return Status::ok();
}

Status UnitProcesses::start_command(const std::vector<std::string>& words) {
  find_daemon();
  command_status_.reset();
  DQLITE_TRY_VALUE(
      command_, spawn(with_main_process(words, main_), "MAINPID", main_ == 0 ? "" : std::to_string(main_)));
  return Status::ok();
}

// Each command leads a session, as under systemd, because a server may signal its own group.
Result<pid_t> UnitProcesses::spawn(const std::vector<std::string>& words, const char* variable,
                                   const std::string& value) {
  const pid_t parent = ::getpid();
  const pid_t child = ::fork();
  if (child < 0) return cannot_supervise();
  if (child > 0) return child;

  ::setsid();
  begin_as_child_program(parent);
  signals_.restore();
  if (!value.empty()) ::setenv(variable, value.c_str(), 1);
  ::_exit(launch_(words));
}

// Returns the value of NOTIFY_SOCKET. Linux chooses a free abstract name for an address without a path.
Result<std::string> UnitProcesses::open_notify_socket() {
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  auto* const generic = reinterpret_cast<sockaddr*>(&address);
  socklen_t size = sizeof address;
  notify_socket_ = ::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (::bind(notify_socket_, generic, sizeof address.sun_family) != 0 ||
      ::getsockname(notify_socket_, generic, &size) != 0)
    return Status(Code::kFull,
                  std::string("cannot create the socket for Type=notify: ") + std::strerror(errno));
  return "@" + std::string(&address.sun_path[1]);
}

// --- events ---

bool UnitProcesses::wait_until(const std::function<bool()>& is_done, Deadline deadline) {
  while (!is_done()) {
    if (Clock::now() >= deadline) return false;
    handle_events(deadline == Deadline::max() ? -1 : kUnitPollMs);
  }
  return true;
}

void UnitProcesses::handle_events(int timeout_ms) {
  std::array<pollfd, 2> watched{{{signals_.descriptor(), POLLIN, 0}, {notify_socket_, POLLIN, 0}}};
  ::poll(watched.data(), watched.size(), timeout_ms);
  if (notify_socket_ >= 0) has_started_ |= receive_readiness(notify_socket_);

  // The daemon may have written its PID file since the last event.
  find_daemon();
  for (signalfd_siginfo signal{}; ::read(signals_.descriptor(), &signal, sizeof signal) > 0;) {
    const int number = static_cast<int>(signal.ssi_signo);
    if (number == SIGCHLD || static_cast<pid_t>(signal.ssi_pid) != supervisor_) continue;

    if (stop_request_ == 0 && asks_to_end(number)) {
      stop_request_ = number;
    } else if (number != SIGTERM) {
      signal_main(number);
    }
  }

  int status = 0;
  for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG)) > 0;) handle_exit(child, status);
}

void UnitProcesses::handle_exit(pid_t child, int status) {
  if (child == command_) {
    command_ = 0;
    command_status_ = status;
    return;
  }
  if (main_status_ || (main_ != 0 && child != main_)) return;

  // A daemon may fork several times, and also when it replaces its executable.
  const bool was_main = std::exchange(main_, 0) != 0;
  const bool may_continue = !was_main || (status == 0 && !is_signaled_);
  if (unit_.type != UnitDescription::Type::kForking || !may_continue || service_children().empty()) {
    main_status_ = status;
    return;
  }
  has_started_ = true;
  find_daemon();
}

// --- the main process ---

std::vector<pid_t> UnitProcesses::service_children() const {
  std::vector<pid_t> children;
  for (const ProcessInfo& child : own_children().value_or(std::vector<ProcessInfo>())) {
    if (child.pid != command_) children.push_back(child.pid);
  }
  return children;
}

// Only a child counts, because an unprivileged daemon may write any number into its PID file.
void UnitProcesses::find_daemon() {
  if (main_ != 0 || main_status_) return;

  const std::vector<pid_t> children = service_children();
  const auto named = static_cast<pid_t>(std::strtol(base::read_note(unit_.pid_file).c_str(), nullptr, 10));
  if (children.size() == 1) main_ = children.front();
  if (std::ranges::count(children, named) != 0) main_ = named;
}

void UnitProcesses::signal_main(int signal) {
  if (main_status_) return;
  for (const pid_t process : main_ != 0 ? std::vector{main_} : service_children()) ::kill(process, signal);
}

void UnitProcesses::signal_service(int signal) {
  is_signaled_ = true;
  if (!unit_.signals_all_processes) return signal_main(signal);

  std::vector<pid_t> targets;
  for (const pid_t child : service_children()) {
    // A child that was just forked is still in this process's group.
    const pid_t group = ::getpgid(child);
    const pid_t target = group <= 1 || group == ::getpgrp() ? child : -group;
    if (std::ranges::count(targets, target) == 0) targets.push_back(target);
  }
  for (const pid_t target : targets) ::kill(target, signal);
}

void UnitProcesses::kill_command() const {
  if (command_ == 0) return;

  ::kill(-command_, SIGKILL);
  ::kill(command_, SIGKILL);
}

}  // namespace dqlite::launcher
