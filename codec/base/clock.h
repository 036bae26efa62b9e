// The clock of every wait and time-out. A change of the date does not move it.
#pragma once

#include <chrono>

namespace dqlite {

using Clock = std::chrono::steady_clock;
using Deadline = Clock::time_point;

// Returns when so many parts of the time until `end` have passed.
inline Deadline part_of_time(Deadline end, int parts, int of) {
  const Deadline now = Clock::now();
  return now < end ? now + (end - now) / of * parts : now;
}

}  // namespace dqlite
