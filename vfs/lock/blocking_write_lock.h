// Runs a WriteLock for threads: it adds the clock, a mutex and sleeping, and no rule of its own. The methods are the
// events of write_lock.h.
//
// A waiter sleeps until the lock is reserved for it, and is then woken alone. While a reservation can expire, one
// waiter sleeps only until then. Any thread; nothing else is locked under the mutex.
#pragma once

#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "codec/base/threads/wakeup.h"
#include "vfs/lock/write_lock.h"

namespace dqlite::vfs {

class BlockingWriteLock {
 public:
  using Owner = WriteLock::Owner;
  // Length of a reservation whose owner waits for another process, and ends the reservation by itself.
  static constexpr Clock::duration kUnlimited = Clock::duration::max();

  struct Holder {
    bool exists = false;
    bool is_remote = false;
    bool is_this_thread = false;  // true if this thread acquired the lock, or woke up with its reservation
    Clock::duration held_for{};
    bool is_writing = false;  // false if the lock is only reserved
  };

  struct Hold {
    std::string holder;  // such as "process 4711"
    Clock::duration held_for{};
    size_t waiters = 0;
  };

  BlockingWriteLock(const LockTimings& timings, Checks& checks) : timings_(timings), lock_(timings, checks) {}

  // Never blocks. After a refusal `owner` is in the queue.
  bool acquire(Owner owner, bool may_overtake = true);
  // Waits until `owner` is the holder, and gives its reservation this length. Returns false at `deadline`, at the end
  // of the term, and at once if `owner` is idle. The owner keeps its place.
  bool wait(Owner owner, Deadline deadline, Clock::duration reservation);
  bool reserve(Owner owner, Clock::duration reservation);
  bool renew(Owner owner, Clock::duration reservation);
  void requeue(Owner owner);
  void release(Owner owner);
  void end_term();

  [[nodiscard]] LockState state(Owner owner);
  [[nodiscard]] bool is_holder(Owner owner);
  [[nodiscard]] Holder holder();
  [[nodiscard]] WriteLock::QueueSize queue_size();
  // Returns nothing if the lock is free, or only reserved.
  [[nodiscard]] std::optional<Hold> hold();
  // Returns "process 4711, for 3 s" if an owner has been holding for `long_hold`, and otherwise nothing. With
  // `for_member` the text also says on which machine that process runs.
  [[nodiscard]] std::string long_holder(bool for_member = false);

 private:
  struct Sleeper {
    Deadline wakes_at;  // its deadline, or the end of a reservation
    bool is_term_over = false;
    base::Wakeup signal{};
  };
  struct Sleeping {
    Owner owner = nullptr;
    Sleeper* sleeper = nullptr;
  };
  using Delivery = base::Wakeup::Delivery;

  Sleeper* sleeper_of(Owner owner) DQLITE_REQUIRES(mutex_);
  void after_event(Delivery& delivery) DQLITE_REQUIRES(mutex_);

  const LockTimings& timings_;
  Mutex mutex_;
  WriteLock lock_ DQLITE_GUARDED_BY(mutex_);
  // Each sleeper lives on the stack of its thread. The owners are here, so that a search does not touch those stacks.
  std::vector<Sleeping> sleepers_ DQLITE_GUARDED_BY(mutex_);
  Owner known_holder_ DQLITE_GUARDED_BY(mutex_) = nullptr;  // after the previous event
  std::thread::id holder_thread_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
