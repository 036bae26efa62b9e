// Remembers that a wait which might have been a deadlock has timed out.
//
// Most such waits are no deadlock, so they get a long timeout. But an application that has had one deadlock will have
// more, and must not stall for each. So the timeout is short for `deadlock_memory` afterwards, and that period doubles
// each time. Any thread; takes no locks.
#pragma once

#include <algorithm>
#include <atomic>

#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

class DeadlockHistory {
 public:
  [[nodiscard]] bool is_recent(Deadline time) const {
    return recorded_at_.load() <= time && time < recent_until_.load();
  }
  void record(Deadline now, const LockTimings& timings) {
    if (now < recent_until_.load()) return;
    recorded_at_ = now;
    recent_until_ = now + timings.deadlock_memory * (1 << std::min(periods_++, kMostDoublings));
  }

 private:
  static constexpr int kMostDoublings = 6;

  std::atomic<Deadline> recorded_at_{Deadline::min()};
  std::atomic<Deadline> recent_until_{Deadline::min()};
  std::atomic<int> periods_{0};
};

}  // namespace dqlite::vfs
