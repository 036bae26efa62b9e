// The clock of every wait and time-out. A change of the date does not move it.
#pragma once

#include <chrono>

namespace dqlite {

using Clock = std::chrono::steady_clock;
using Deadline = Clock::time_point;

}  // namespace dqlite
