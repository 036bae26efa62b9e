// Decides when leadership should follow the writes: an application that lives on one machine then writes at
// full speed, wherever that is. Has no clock and no lock of its own.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>

#include "codec/base/clock.h"
#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

class WriteLocality {
 public:
  static constexpr uint64_t kLeastPerSecond = 10;

  explicit WriteLocality(const LockTimings& timings) : timings_(timings) {}

  // Notes a transaction of `member` that was committed in `term`. `total` counts all that this node has
  // committed. Returns the member that should lead, since three quarters of a window's were its own; else 0.
  uint64_t committed(uint64_t member, uint64_t term, uint64_t total, Deadline now) {
    counts_[member]++;
    if (term == term_ && now < begin_ + timings_.locality_window) return 0;
    const auto seconds =
        static_cast<uint64_t>(std::chrono::floor<std::chrono::seconds>(now - begin_).count());
    uint64_t chosen = 0;
    for (const auto& [id, count] : counts_) {
      const bool is_most = 4 * count >= 3 * (total - total_before_) && count > kLeastPerSecond * seconds;
      if (is_most && term == term_ && now >= calm_until_) chosen = id;
    }
    if (chosen != 0 || term != term_) calm_until_ = now + timings_.locality_cooldown;
    term_ = term;
    begin_ = now;
    total_before_ = total;
    counts_.clear();
    return chosen;
  }

 private:
  const LockTimings& timings_;
  uint64_t term_ = 0;
  Deadline calm_until_;
  Deadline begin_;  // of the window
  uint64_t total_before_ = 0;
  std::map<uint64_t, uint64_t> counts_;  // by member
};

}  // namespace dqlite::vfs
