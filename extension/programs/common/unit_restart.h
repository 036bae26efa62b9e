// What `dqlite-ctl setup` and dqlite-run agree on, so that a launcher can have systemd restart its unit. Pure.
//
// Drop-ins outlive the version that wrote them, so neither value can change.
#pragma once

#include <chrono>

namespace dqlite::launcher {

// systemd takes this exit status for a success, and restarts the unit.
inline constexpr int kUnitRestartStatus = 251;
// A launcher lives at least this long before such an exit. The unit's start limit has room for one in each interval.
inline constexpr std::chrono::seconds kUnitRestartInterval{2};

}  // namespace dqlite::launcher
