// Ownership of the event loop. The owning thread releases it while it may block; if it has not reclaimed it
// after `timeout`, a standby thread takes the loop over.
//
// So the loop thread can do blocking work between two iterations without holding up the loop for long. Each
// owner sees everything that the owner before it did until the release.
#pragma once

#include <atomic>
#include <chrono>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"

namespace dqlite::raft {

class LoopOwnership {
 public:
  // `timeout`: how long the owner may block after a release.
  explicit LoopOwnership(std::chrono::milliseconds timeout) : timeout_(timeout) {}

  // Marks the loop as owned, before its threads start. Until then it counts as ended.
  void begin() { state_.store(kHeld); }

  // --- called by the owner ---
  // Returns the time of the release, for `reclaim`.
  std::chrono::steady_clock::time_point release();
  // False: another thread owns the loop, or has owned it since the release.
  bool reclaim(std::chrono::steady_clock::time_point released_at);
  // Ends the loop for good.
  void end();

  // --- called by the standby thread ---
  // Waits until the owner has blocked for longer than `timeout`, and takes the loop over. False: it has
  // ended.
  bool take_over();

  // --- called by any thread ---
  // True if a thread waits in `take_over`.
  [[nodiscard]] bool is_watched() const { return watchers_.load() > 0; }
  // False: the deadline came before the end of the loop.
  bool wait_ended(std::chrono::steady_clock::time_point deadline);

 private:
  bool wait_until_abandoned();

  static constexpr Clock::rep kHeld = 0;
  static constexpr Clock::rep kEnded = -1;

  const std::chrono::milliseconds timeout_;
  std::atomic<Clock::rep> state_{kEnded};  // or the time of the release
  // True while the standby thread wakes by itself from time to time, which it does as long as it sees
  // releases. Waking it at each release would cost as much as the release saves.
  std::atomic<bool> is_polled_{false};
  std::atomic<int> watchers_{0};
  Mutex mutex_;
  Condition changed_;
};

}  // namespace dqlite::raft
