// Where COMMITs wait until no read lease can miss their entries (raft/reads/README.md). Application threads wait, and the loop
// thread releases.
#pragma once

#include <atomic>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/wakeup.h"
#include "raft/core/types.h"

namespace dqlite::raft {

class Releases {
 public:
  // --- application threads ---
  // Notes that a COMMIT is under way. Returns true if the loop must be woken, so that it asks the leader for releases.
  bool announce() {
    if (!is_announced_.load()) is_announced_.store(true);
    return !is_subscribed_.load();
  }
  [[nodiscard]] Index released() const { return released_.load(); }
  // Returns when `index` is released, or at `deadline`.
  void wait(Index index, Deadline deadline);

  // --- the loop thread ---
  bool take_announcement() { return is_announced_.load() && is_announced_.exchange(false); }
  void set_subscribed(bool is_subscribed) {
    if (is_subscribed_.load() != is_subscribed) is_subscribed_.store(is_subscribed);
  }
  // Wakes only the waiters up to `index`, because a pipeline of COMMITs has many more.
  void release(Index index);

 private:
  // It is on its thread's stack, because a committed transaction must not fail for lack of memory [G47].
  struct Waiter {
    Index index = 0;
    Waiter* next = nullptr;
    base::Wakeup released{};
  };

  std::atomic<bool> is_announced_{false};
  std::atomic<bool> is_subscribed_{false};
  std::atomic<Index> released_{0};
  // A waiter sets this and then reads `released_`, and the loop does the reverse. So one of them sees the other.
  std::atomic<bool> has_waiters_{false};
  Mutex mutex_;
  Waiter* first_ DQLITE_GUARDED_BY(mutex_) = nullptr;
};

}  // namespace dqlite::raft
