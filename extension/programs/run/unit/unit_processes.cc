#include "extension/programs/run/unit/unit_processes.h"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdlib>
#include <utility>

#include "codec/base/io/small_file.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/supervisor/child_program.h"
#include "extension/programs/run/supervisor/program_signals.h"
#include "extension/programs/run/unit/service_tree.h"

namespace dqlite::launcher {
namespace {

// The interval at which a wait with a deadline checks what no descriptor reports.
constexpr int kUnitPollMs = 50;
// What waitpid() reports for the exit status 1.
constexpr int kFailedWaitStatus = 1 << 8;

pid_t process_id_in(const std::string& text) {
  return static_cast<pid_t>(std::strtol(text.c_str(), nullptr, 10));
}

// True for a zombie too.
bool process_exists(pid_t process) {
  return ::kill(process, 0) == 0 || errno != ESRCH;
}

bool is_own_child(pid_t process) {
  siginfo_t ignored{};
  return ::waitid(P_PID, static_cast<id_t>(process), &ignored, WEXITED | WNOHANG | WNOWAIT) == 0;
}

}  // namespace

UnitProcesses::UnitProcesses(const UnitDescription& unit, Launch launch)
    : unit_(unit), launch_(std::move(launch)), supervisor_(::getppid()) {
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
}

// --- starting ---

Status UnitProcesses::start_main(const std::string& directory) {
  if (signals_.descriptor() < 0) return cannot_supervise();

  if (unit_.type == UnitDescription::Type::kNotify || unit_.has_notify_access)
    DQLITE_TRY(notify_socket_.open(directory, supervisor_));
  DQLITE_TRY_VALUE(main_, spawn(unit_.start.words, "NOTIFY_SOCKET", notify_socket_.address()));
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

// --- events ---

bool UnitProcesses::wait_until(const std::function<bool()>& is_done, Deadline deadline) {
  while (!is_done()) {
    if (Clock::now() >= deadline) return false;

    // The processes of a reload are no children of this one, so their exits cause no signal.
    const bool must_poll =
        deadline != Deadline::max() || may_be_reloading_ || is_signaled_ || is_main_out_of_sight();
    handle_events(must_poll ? kUnitPollMs : -1);
  }
  return true;
}

void UnitProcesses::handle_events(int timeout_ms) {
  std::array<pollfd, 2> watched{
      {{signals_.descriptor(), POLLIN, 0}, {notify_socket_.descriptor(), POLLIN, 0}}};
  ::poll(watched.data(), watched.size(), timeout_ms);
  read_notifications();

  // The daemon may have written its PID file since the last event.
  find_daemon();
  for (signalfd_siginfo signal{}; ::read(signals_.descriptor(), &signal, sizeof signal) > 0;) {
    const int number = static_cast<int>(signal.ssi_signo);
    if (number == SIGCHLD || static_cast<pid_t>(signal.ssi_pid) != supervisor_) continue;

    if (stop_request_ == 0 && asks_to_end(number)) {
      stop_request_ = number;
    } else if (number != SIGTERM) {
      signal_main(number);
      may_be_reloading_ = true;
    }
  }

  int status = 0;
  for (pid_t child = 0; (child = ::waitpid(-1, &status, WNOHANG)) > 0;) handle_exit(child, status);
  check_main();
  if (may_be_reloading_ && (stop_request_ != 0 || !is_reloading(supervisor_))) finish_reload();
}

// Reads all of them, because a full socket would block the program.
void UnitProcesses::read_notifications() {
  constexpr std::string_view kMainProcess = "MAINPID=";
  while (const std::optional<NotifySocket::Notification> notification = notify_socket_.receive()) {
    // The sender may have exited already, and only its user is known then.
    const ucred& sender = notification->sender;
    if (sender.uid != 0 && sender.uid != ::geteuid() && sender.pid != main_ &&
        !is_service_process(sender.pid))
      continue;

    for (const std::string& line : notification->lines) {
      if (line == "READY=1" && unit_.type == UnitDescription::Type::kNotify) has_started_ = true;
      if (line.starts_with(kMainProcess)) follow(process_id_in(line.substr(kMainProcess.size())));
    }
  }
}

void UnitProcesses::handle_exit(pid_t child, int status) {
  if (child == command_) {
    command_ = 0;
    command_status_ = status;
    return;
  }

  // The process may have named its successor just before its exit.
  read_notifications();
  if (child == predecessor_) {
    predecessor_ = 0;
    // A script reports how the server has ended that it has waited for.
    if (!process_exists(main_)) main_ = child;
  }
  if (main_status_ || postponed_status_ || (main_ != 0 && child != main_)) return;

  handle_main_exit(status);
}

void UnitProcesses::handle_main_exit(int status) {
  const bool was_main = std::exchange(main_, 0) != 0;
  if (has_started_ && !is_signaled_ && follow(process_in_pid_file())) return;

  // A daemon may fork several times, and also when it replaces its executable.
  const bool may_continue = !was_main || (status == 0 && !is_signaled_);
  if (unit_.type == UnitDescription::Type::kForking && may_continue && !service_children().empty()) {
    has_started_ = true;
    return find_daemon();
  }

  // A reload may stop the server first, and then start and name its successor.
  const bool can_name_successor = !unit_.pid_file.empty() || notify_socket_.descriptor() >= 0;
  if (can_name_successor && stop_request_ == 0 && is_reloading(supervisor_)) {
    postponed_status_ = status;
    may_be_reloading_ = true;
    return;
  }
  main_status_ = status;
}

// As under systemd, $MAINPID means the same process throughout a reload, and the PID file is read afterwards.
void UnitProcesses::finish_reload() {
  may_be_reloading_ = false;
  read_notifications();
  if (has_started_ && !is_signaled_) follow(process_in_pid_file());
  if (postponed_status_) main_status_ = std::exchange(postponed_status_, std::nullopt);
}

// --- the main process ---

// True if the exit of the main process would be reported to another parent.
bool UnitProcesses::is_main_out_of_sight() const {
  return main_ != 0 && !is_own_child(main_);
}

// The exit status of such a process is unknown. Unless a stop was requested, the exit counts as a failure, so that Restart= applies.
void UnitProcesses::check_main() {
  if (main_ == 0 || process_exists(main_)) return;

  read_notifications();
  if (process_exists(main_)) return;
  if (predecessor_ == 0) return handle_main_exit(stop_request_ != 0 ? 0 : kFailedWaitStatus);

  // The predecessor is a script that is about to report the status, or a server whose upgrade has failed.
  main_ = std::exchange(predecessor_, 0);
}

bool UnitProcesses::is_service_process(pid_t process) const {
  return process > 0 && std::ranges::contains(service_processes(supervisor_), process);
}

pid_t UnitProcesses::process_in_pid_file() const {
  return process_id_in(base::read_note(unit_.pid_file));
}

// Returns true if the main process has changed. An unprivileged daemon may name any process, so only those of the service count.
bool UnitProcesses::follow(pid_t successor) {
  if (main_status_ || successor == main_ || successor == command_ || !is_service_process(successor))
    return false;

  if (predecessor_ == 0 && main_ != 0 && is_own_child(main_)) predecessor_ = main_;
  if (predecessor_ == successor) predecessor_ = 0;
  main_ = successor;
  postponed_status_.reset();
  return true;
}

bool UnitProcesses::has_processes() const {
  return !service_children().empty() || !service_processes(supervisor_).empty();
}

std::vector<pid_t> UnitProcesses::service_children() const {
  std::vector<pid_t> children;
  for (const ProcessInfo& child : own_children().value_or(std::vector<ProcessInfo>())) {
    if (child.pid != command_) children.push_back(child.pid);
  }
  return children;
}

// Only a child counts, because an unprivileged daemon may write any number into its PID file.
void UnitProcesses::find_daemon() {
  if (main_ != 0 || main_status_ || postponed_status_) return;

  const std::vector<pid_t> children = service_children();
  const auto named = process_in_pid_file();
  if (children.size() == 1) main_ = children.front();
  if (std::ranges::contains(children, named)) main_ = named;
}

// If a signal is refused, the supervisor's kill meets the same refusal, and reports it.
void UnitProcesses::signal_main(int signal) {
  if (main_status_ || postponed_status_) return;
  for (const pid_t process : main_ != 0 ? std::vector{main_} : service_children())
    (void)send_signal(process, signal);
}

void UnitProcesses::signal_service(int signal) {
  is_signaled_ = true;
  if (unit_.signals_all_processes) return signal_all(signal);
  signal_main(signal);
}

// Groups are signaled as a whole, so that a process that is being forked is not missed.
void UnitProcesses::signal_all(int signal) {
  is_signaled_ = true;

  std::vector<pid_t> processes = service_children();
  std::ranges::copy(service_processes(supervisor_), std::back_inserter(processes));

  std::vector<pid_t> targets;
  for (const pid_t process : processes) {
    // A process that was just forked is still in the group of its parent.
    const pid_t group = ::getpgid(process);
    const pid_t target = group <= 1 || group == ::getpgrp() ? process : -group;
    if (!std::ranges::contains(targets, target)) targets.push_back(target);
  }
  for (const pid_t target : targets) (void)send_signal(target, signal);
}

void UnitProcesses::kill_command() const {
  if (command_ == 0) return;

  ::kill(-command_, SIGKILL);
  ::kill(command_, SIGKILL);
}

}  // namespace dqlite::launcher
