// The clock of every wait and time-out. A change of the date does not move it.
#pragma once

#include <chrono>
#include <ctime>

namespace dqlite {

using Clock = std::chrono::steady_clock;
using Deadline = Clock::time_point;

// Returns the time of a clock that, unlike Clock, runs while the machine is suspended. The two cannot be compared.
inline Deadline boot_time() {
  timespec now{};
  ::clock_gettime(CLOCK_BOOTTIME, &now);
  return Deadline(std::chrono::seconds(now.tv_sec) + std::chrono::nanoseconds(now.tv_nsec));
}

// Returns when so many parts of the time until `end` have passed.
inline Deadline part_of_time(Deadline end, int parts, int of) {
  const Deadline now = Clock::now();
  return now < end ? now + (end - now) / of * parts : now;
}

}  // namespace dqlite
