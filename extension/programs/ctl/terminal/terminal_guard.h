// Gives the terminal on standard input its former mode back if a signal ends or suspends the process, as Ctrl-\ and Ctrl-Z do.
//
// Signals that are ignored, or that have a handler already, are left alone. Main thread; only one object may exist.
#pragma once

#include <vector>

namespace dqlite::ctl {

class TerminalGuard {
 public:
  // Records the present mode of the terminal.
  TerminalGuard();
  ~TerminalGuard();
  TerminalGuard(const TerminalGuard&) = delete;
  TerminalGuard& operator=(const TerminalGuard&) = delete;

 private:
  std::vector<int> caught_signals_;
};

}  // namespace dqlite::ctl
