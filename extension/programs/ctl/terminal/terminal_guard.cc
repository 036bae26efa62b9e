#include "extension/programs/ctl/terminal/terminal_guard.h"

#include <termios.h>
#include <unistd.h>

#include <cerrno>
#include <csignal>

namespace dqlite::ctl {
namespace {

termios former_mode{};

// In the background, the terminal belongs to another program.
void set_terminal_mode(const termios& mode) {
  const pid_t foreground = ::tcgetpgrp(STDIN_FILENO);
  if (foreground < 0 || foreground == ::getpgrp()) ::tcsetattr(STDIN_FILENO, TCSANOW, &mode);
}

// Lets the signal take its default action with the former mode. Only after Ctrl-Z does the process continue here.
void restore_and_raise(int signal) {
  const int saved_errno = errno;
  termios present{};
  const bool has_mode = ::tcgetattr(STDIN_FILENO, &present) == 0;
  set_terminal_mode(former_mode);

  struct sigaction standard {};
  struct sigaction own {};
  standard.sa_handler = SIG_DFL;
  ::sigaction(signal, &standard, &own);
  ::raise(signal);
  ::sigaction(signal, &own, nullptr);

  if (has_mode) set_terminal_mode(present);
  errno = saved_errno;
}

// True if the default action of `signal` ends the process, or if it is that of Ctrl-Z.
bool needs_former_mode(int signal) {
  return signal != SIGCHLD && signal != SIGCONT && signal != SIGURG && signal != SIGWINCH &&
         signal != SIGTTIN && signal != SIGTTOU;
}

}  // namespace

TerminalGuard::TerminalGuard() {
  if (::tcgetattr(STDIN_FILENO, &former_mode) != 0) return;

  for (int signal = 1; signal <= SIGRTMAX; signal++) {
    struct sigaction action {};
    if (!needs_former_mode(signal) || ::sigaction(signal, nullptr, &action) != 0 ||
        action.sa_handler != SIG_DFL)
      continue;

    action.sa_handler = restore_and_raise;
    action.sa_flags = SA_NODEFER | SA_RESTART;
    if (::sigaction(signal, &action, nullptr) == 0) caught_signals_.push_back(signal);
  }
}

TerminalGuard::~TerminalGuard() {
  for (const int signal : caught_signals_) std::signal(signal, SIG_DFL);
}

}  // namespace dqlite::ctl
