#include "extension/programs/run/supervisor/child_program.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cstdlib>
#include <string>
#include <utility>

#include "extension/programs/run/supervisor/process_setup.h"
#include "extension/programs/run/supervisor/service_program.h"

namespace dqlite::launcher {
namespace {

constexpr int kEndingPollMs = 100;
// The time between SIGTERM and SIGKILL for a program whose node keeps failing.
constexpr std::chrono::seconds kFailedProgramTimeout{10};

Sender sender_of(const signalfd_siginfo& signal) {
  if (signal.ssi_code > 0) return Sender::kKernel;
  return static_cast<pid_t>(signal.ssi_pid) == ::getpid() ? Sender::kSupervisor : Sender::kProcess;
}

// A container's stop signal comes from outside, which appears as process 0, or through its init.
bool shares_terminal_with(pid_t sender) {
  if (sender <= 1 || ::getsid(sender) != ::getsid(0)) return false;

  return Descriptor(::open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC)).is_open();
}

bool is_continued() {
  sigset_t pending;
  ::sigpending(&pending);
  return sigismember(&pending, SIGCONT) == 1;
}

}  // namespace

// An ignored signal, as under nohup, stays ignored.
bool asks_launcher_to_stop(const signalfd_siginfo& signal) {
  const int number = static_cast<int>(signal.ssi_signo);
  struct sigaction action {};
  if (::sigaction(number, nullptr, &action) != 0 || action.sa_handler == SIG_IGN) return false;
  if (signal.ssi_code > 0) return stops_launcher(number, Sender::kKernel, false);
  return stops_launcher(number, Sender::kProcess, shares_terminal_with(static_cast<pid_t>(signal.ssi_pid)));
}

void begin_as_child_program(pid_t supervisor) {
  die_with_parent(supervisor);
  // Socket activation names the process that may use the sockets.
  if (variable_names_process("LISTEN_PID", supervisor))
    ::setenv("LISTEN_PID", std::to_string(::getpid()).c_str(), 1);
}

pid_t fork_program(const std::function<int()>& execute) {
  const pid_t supervisor = ::getpid();
  const pid_t child = ::fork();
  if (child < 0) return child;

  ::setpgid(child, child);  // in both processes, because either may run first
  if (child > 0) return child;
  begin_as_child_program(supervisor);
  ::_exit(execute());
}

ChildProgram::ChildProgram(pid_t pid, std::span<const ProcessInfo> lineage,
                           std::vector<ProcessInfo> inherited, bool ends_all_processes, bool may_be_script)
    : pid_(pid),
      ends_container_(ends_all_processes),
      terminal_(pid, lineage.size() > 1 && is_shell(lineage[1].command)),
      leftovers_(pid, std::move(inherited)) {
  if (may_be_script) witness_.start();
}

void ChildProgram::handle_signal(const signalfd_siginfo& signal) {
  const int number = static_cast<int>(signal.ssi_signo);
  // The witness must also forget the signals that take another route.
  const bool is_for_group = number != SIGCHLD && witness_.take(number);

  if (terminal_.is_relay(static_cast<pid_t>(signal.ssi_pid))) {
    last_routes_[number] = Route::kProgramGroup;  // the terminal has delivered it
    return;
  }

  switch (route_signal(number, sender_of(signal))) {
    case Route::kDrop:
      return;
    case Route::kProgram:
      if (is_for_group) return signal_program_and_commands(number, /*reaches_all=*/true);
      return signal_program(number);
    case Route::kProgramGroup:
      return signal_group(number);
    case Route::kReturnTerminal:
      return handle_stop_of_caller();
  }
}

void ChildProgram::signal_program(int signal) {
  if (exited_at_) return;

  last_routes_[signal] = Route::kProgram;
  if (asks_to_end(signal)) end_request_ = signal;
  leftovers_.send(pid_, signal);
}

// The commands are listed first, so that the commands of a trap are not among them. Each shell is signaled before its commands,
// because it would otherwise go on to its next command.
void ChildProgram::signal_program_and_commands(int signal, bool reaches_all) {
  const std::vector<ScriptCommand> commands = commands_to_signal(signal, group_members(pid_));
  signal_program(signal);

  for (const ScriptCommand& command : commands) {
    if (command.awaits_trap) {
      if (reaches_all) delayed_signals_.push_back({command.pid, signal, Clock::now() + kTrapTimeout});
    } else {
      leftovers_.send(command.pid, signal);
    }
  }
}

void ChildProgram::send_delayed_signals() {
  while (!delayed_signals_.empty() && Clock::now() >= delayed_signals_.front().due_at) {
    const DelayedSignal due = delayed_signals_.front();
    delayed_signals_.pop_front();

    const bool is_running = ::getpgid(due.process) == pid_;
    if (is_running && !leftovers_.has_sent(due.process, due.signal)) leftovers_.send(due.process, due.signal);
  }
}

void ChildProgram::signal_group(int signal) {
  if (signal == SIGTSTP || signal == SIGCONT) is_stop_requested_ = signal == SIGTSTP;
  if (signal == SIGCONT) terminal_.offer_to_program();

  last_routes_[signal] = Route::kProgramGroup;
  leftovers_.send(-pid_, signal);
}

void ChildProgram::handle_child(pid_t child, int status) {
  if (exited_at_) return;

  if (WIFSTOPPED(status)) {
    if (child == pid_ || terminal_.is_relay(child)) handle_stop(WSTOPSIG(status));
  } else if (child == pid_) {
    status_ = status;
    exited_at_ = Clock::now();
    terminal_.return_to_caller();
    terminal_.end_relay();
    witness_.stop();
  } else {
    witness_.handle_exit(child);
  }
}

void ChildProgram::handle_stop(int signal) {
  if (is_continued()) return;  // the loop is about to forward SIGCONT

  switch (react_to_stop(signal, terminal_.foreground(), is_stop_requested_)) {
    case StopAction::kIgnore:
      return;
    case StopAction::kGiveTerminal:
      terminal_.give_to_program();
      return signal_group(SIGCONT);
    case StopAction::kStopSupervisor:
      return stop_with_program(::getpid(), SIGTSTP);
    case StopAction::kStopCallerGroup:
      return stop_with_program(0, signal == SIGSTOP ? SIGTSTP : signal);
  }
}

void ChildProgram::handle_stop_of_caller() {
  if (terminal_.foreground() == Foreground::kOtherJob) return signal_group(SIGTSTP);

  terminal_.return_to_caller();
  ::kill(0, SIGCONT);
}

void ChildProgram::stop_with_program(pid_t target, int signal) {
  ::kill(target, signal);
  deliver_pending(signal);
  if (is_continued()) return;

  // Linux has discarded the signal, because no shell could continue this process. Ctrl-Z must then have no effect.
  const Foreground foreground = terminal_.foreground();
  if (foreground == Foreground::kProgram || foreground == Foreground::kCaller) signal_group(SIGCONT);
}

void ChildProgram::end_as_failed() {
  if (exited_at_) return;

  kill_at_ = Clock::now() + kFailedProgramTimeout;
  terminate();
}

void ChildProgram::terminate() {
  if (!exited_at_ && end_request_ != SIGTERM) signal_program_and_commands(SIGTERM, /*reaches_all=*/false);
}

void ChildProgram::kill() {
  is_killed_ = true;
  signal_program(SIGKILL);  // it may have left its group
  signal_group(SIGKILL);
}

bool ChildProgram::has_ended_except(const LauncherProcesses& own) {
  send_delayed_signals();
  if (is_killed_) leftovers_.kill_all(own);
  if (is_out_of_reach()) return true;
  if (exited_at_) return leftovers_.advance(describe_end(), Clock::now() - *exited_at_, own);

  if (kill_at_ && Clock::now() >= *kill_at_) signal_group(SIGKILL);
  return false;
}

ProgramEnd ChildProgram::describe_end() const {
  const auto fatal = last_routes_.find(WIFSIGNALED(status_) ? WTERMSIG(status_) : 0);
  if (fatal == last_routes_.end()) {
    const bool was_handled = end_request_ != 0 || last_routes_.contains(SIGINT);
    return {.signal = end_request_, .was_handled = was_handled, .ends_container = ends_container_};
  }

  const auto [signal, route] = *fatal;
  return {.signal = signal,
          .has_reached_group = route == Route::kProgramGroup,
          .ends_container = ends_container_};
}

Program::Wait ChildProgram::next_wait() const {
  if (exited_at_ || kill_at_ || is_killed_ || is_out_of_reach() || !delayed_signals_.empty())
    return {.timeout_ms = kEndingPollMs};
  return {};
}

void ChildProgram::exit_like_program() const {
  if (kill_at_ || !exited_at_) ::_exit(1);
  exit_like(status_);
}

void exit_like(int status) {
  if (WIFEXITED(status)) ::_exit(WEXITSTATUS(status));

  const int signal = WTERMSIG(status);
  ::prctl(PR_SET_DUMPABLE, 0);  // the program's core dump must not be overwritten
  std::signal(signal, SIG_DFL);
  ::raise(signal);
  deliver_pending(signal);
  ::_exit(kSignalExitBase + signal);  // process 1 cannot kill itself
}

}  // namespace dqlite::launcher
