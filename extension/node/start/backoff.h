// Pauses between checks of a lock or a socket, whose changes the kernel does not report. They grow, so that a
// hundred waiting processes leave the processor to the one that starts the node [G38].
#pragma once

#include <algorithm>
#include <chrono>
#include <thread>

#include "codec/base/clock.h"

namespace dqlite::extension {

class Backoff {
 public:
  // False, at once: `deadline` has passed.
  bool pause(Deadline deadline) {
    const Deadline now = Clock::now();
    if (now >= deadline) return false;
    std::this_thread::sleep_until(std::min(deadline, now + next_));
    next_ = std::min(2 * next_, kLongest);
    return true;
  }

 private:
  static constexpr std::chrono::milliseconds kLongest{16};
  std::chrono::milliseconds next_{1};
};

}  // namespace dqlite::extension
