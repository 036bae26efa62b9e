// Decides when a leader proposes a checkpoint [B3]. Pure: the caller brings the time. Used by the
// checkpointer, under its mutex.
//
// - 64 MB of frames are due at once, or fewer under a memory limit.
// - 1000 frames are due, but not more than once a second. A checkpoint costs as much as distinct pages were
//   changed, so one for each few hundred transactions would write the same pages again and again.
// - Fewer frames are due after 30 s, or when nothing was committed for a second, but then at most every five
//   seconds. Each node updates the file of a single idle database earlier (quiet_files.h).
// - Where the disk is nearly full, 1000 frames are due at once. What they take is a small part of what a
//   checkpoint frees: the log before it.
#pragma once

#include <algorithm>
#include <chrono>
#include <cstdint>

#include "codec/base/memory_budget.h"

namespace dqlite::vfs {

struct PendingFrames {
  uint64_t frames = 0;
  uint64_t bytes = 0;
};

class CheckpointSchedule {
 public:
  using Time = std::chrono::steady_clock::time_point;

  static constexpr uint64_t kDueFrames = 1000;
  static constexpr uint64_t kDueBytes = 64 << 20;
  // Less free disk space than this is tight.
  static constexpr uint64_t kTightBytes = 4 * kDueBytes;
  static constexpr std::chrono::seconds kShortestInterval{1};
  static constexpr std::chrono::seconds kLongestDelay{30};
  static constexpr std::chrono::seconds kQuiet{1};
  // Shortest time between two idle checkpoints, in units of kQuiet.
  static constexpr int kQuietInterval = 5;

  // True if there are so many frames that it is worth reading the clock.
  static bool are_many(const PendingFrames& pending) {
    return pending.frames >= kDueFrames || pending.bytes >= base::memory_share(kDueBytes);
  }

  // Replaces kQuiet, for tests that look at what is not in the files yet.
  void set_quiet(Time::duration quiet) { quiet_ = quiet; }
  [[nodiscard]] Time::duration quiet() const { return quiet_; }
  void frames_wait_since(Time now) { first_frame_at_ = newest_at_ = now; }
  // `newest`: index of the entry that was applied last.
  void note_applied(uint64_t newest, Time now) {
    if (newest != newest_) newest_at_ = now;
    newest_ = newest;
  }
  void proposed(Time now) { proposed_at_ = now; }
  void set_free_bytes(uint64_t bytes) {
    interval_ = bytes < kTightBytes ? std::chrono::seconds(0) : kShortestInterval;
  }

  [[nodiscard]] bool is_due(const PendingFrames& pending, Time now) const {
    if (pending.bytes >= base::memory_share(kDueBytes)) return true;
    if (pending.frames >= kDueFrames && now >= proposed_at_ + interval_) return true;
    return pending.frames > 0 && now >= latest();
  }
  // Returns when to check again.
  [[nodiscard]] Time next_check(bool many, Time now) const {
    return many ? std::min(latest(), std::max(now, proposed_at_ + interval_)) : latest();
  }

 private:
  [[nodiscard]] Time latest() const {
    return std::min(quiet_at(), first_frame_at_ + std::max<Time::duration>(kLongestDelay, quiet_));
  }
  [[nodiscard]] Time quiet_at() const {
    return std::max(newest_at_ + quiet_, proposed_at_ + kQuietInterval * quiet_);
  }

  Time first_frame_at_{};
  Time::duration quiet_ = kQuiet;
  Time newest_at_{};  // when `newest_` was seen first
  uint64_t newest_ = 0;
  Time proposed_at_{};
  std::chrono::seconds interval_ = kShortestInterval;
};

}  // namespace dqlite::vfs
