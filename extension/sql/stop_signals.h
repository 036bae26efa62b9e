// Notices the signals that ask a program to stop, if the program handles them, as long as an object lives. An interpreter's handler only
// sets a flag, so its program could otherwise not be stopped while a statement waits.
#pragma once

#include <algorithm>
#include <csignal>
#include <list>

#include "extension/server/process/signal_watch.h"

namespace dqlite::extension {

class StopSignals {
 public:
  StopSignals() {
    for (const int number : {SIGINT, SIGQUIT, SIGTERM}) {
      if (!SignalWatch::has_default_action(number)) watches_.emplace_back(number);
    }
  }
  [[nodiscard]] bool have_arrived() const { return std::ranges::any_of(watches_, &SignalWatch::has_arrived); }

 private:
  std::list<SignalWatch> watches_;
};

}  // namespace dqlite::extension
