#include "extension/programs/run/supervisor/terminal.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "extension/programs/run/supervisor/process_setup.h"

namespace dqlite::launcher {
namespace {

// Returns -1 if there is no controlling terminal.
int open_terminal() {
  for (const int stream : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::tcgetpgrp(stream) >= 0) return ::fcntl(stream, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
  }
  return ::open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
}

// Some shells connect a pipeline with sockets.
bool is_piped(int stream) {
  struct stat file {};
  return ::fstat(stream, &file) == 0 && (S_ISFIFO(file.st_mode) || S_ISSOCK(file.st_mode));
}

// SIGRTMIN ends the relay, because Linux delivers it after the other pending signals.
[[noreturn]] void run_relay(pid_t supervisor, pid_t caller_group) {
  die_with_parent(supervisor);
  give_up_descriptors({});

  // The stop of the relay shows that a process needs the terminal, even if that is no child of the supervisor.
  const sigset_t stops = signal_set({SIGTTIN, SIGTTOU});
  ::sigprocmask(SIG_UNBLOCK, &stops, nullptr);

  // kill() can address neither group 1 nor a group outside the PID namespace, which appears as 0.
  const pid_t target = caller_group > 1 ? -caller_group : supervisor;
  const sigset_t awaited = signal_set({SIGINT, SIGQUIT, SIGHUP, SIGWINCH, SIGRTMIN});
  for (;;) {
    siginfo_t signal{};
    if (::sigwaitinfo(&awaited, &signal) < 0) continue;
    if (signal.si_signo == SIGRTMIN && signal.si_pid == supervisor) ::_exit(0);
    if (signal.si_code == SI_KERNEL) ::kill(target, signal.si_signo);
  }
}

}  // namespace

Terminal::Terminal(pid_t program, bool is_child_of_shell) : program_(program), descriptor_(open_terminal()) {
  if (!descriptor_.is_open()) return;

  const pid_t supervisor = ::getpid();
  const pid_t caller_group = ::getpgrp();
  const bool has_pipe = is_piped(STDIN_FILENO) || is_piped(STDOUT_FILENO) || is_piped(STDERR_FILENO);
  is_exclusive_ = has_terminal_to_itself({
      .leads_group = caller_group == supervisor,
      .is_child_of_shell = is_child_of_shell,
      .reads_terminal = ::isatty(STDIN_FILENO) == 1,
      .is_in_pipeline = has_pipe && ::getsid(0) != supervisor,
  });

  relay_ = ::fork();
  if (relay_ == 0) run_relay(supervisor, caller_group);
  if (relay_ > 0) ::setpgid(relay_, program_);
  offer_to_program();
}

Foreground Terminal::foreground() const {
  const pid_t group = ::tcgetpgrp(descriptor());
  if (group < 0) return Foreground::kNone;
  if (group == ::getpgrp()) return Foreground::kCaller;
  return group == program_ ? Foreground::kProgram : Foreground::kOtherJob;
}

void Terminal::offer_to_program() const {
  if (is_exclusive_ && foreground() == Foreground::kCaller) give_to_program();
}

void Terminal::give_to_program() const {
  ::tcsetpgrp(descriptor(), program_);
}

void Terminal::return_to_caller() {
  is_exclusive_ = false;
  if (foreground() == Foreground::kProgram) ::tcsetpgrp(descriptor(), ::getpgrp());
}

void Terminal::end_relay() const {
  if (relay_ <= 0 || ::waitpid(relay_, nullptr, WNOHANG) != 0) return;

  ::kill(relay_, SIGRTMIN);
  int status = 0;
  do {
    ::kill(relay_, SIGCONT);
  } while (::waitpid(relay_, &status, WUNTRACED) > 0 && WIFSTOPPED(status));
}

}  // namespace dqlite::launcher
