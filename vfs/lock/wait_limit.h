// Decides when a deferred transaction stops waiting for the write lock, although its busy handler would continue.
//
// Stock SQLite never waits in such a transaction, so the application may not expect a wait, and may deadlock. A wait
// before the snapshot ends readily, because the transaction then reads without the lock. If the wait of a write ends, the
// write fails; vfs/lock/README.md lists those cases. The times are those of LockTimings.
//
//   situation                          before the snapshot  write                     after a recent deadlock
//   ---------------------------------  -------------------  ------------------------  -----------------------
//   holder in another process          long_remote_hold     no limit                  no limit
//   holder in this process             long_hold            long_hold                 long_hold
//     on this thread                   no wait              no wait, if it writes     no wait, if it writes
//       but connections change threads no wait              long_hold                 brief_wait
//     no other thread is free [P17]    brief_wait           long_hold                 brief_wait
//     no other thread was seen to run  concurrency_trial    long_hold                 brief_wait
//   has another lock, in order         optional_wait        2 * deadlock_timeout      optional_wait
//   has one, out of order [G21]        out_of_order_wait    deadlock_timeout          out_of_order_wait
//
// One object serves one wait, on the connection's thread. It has no clock, and is given the time.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>

#include "vfs/lock/app_threads.h"
#include "vfs/lock/blocking_write_lock.h"

namespace dqlite::vfs {

// The write locks that the transaction has already.
enum class OtherLocks : uint8_t { kNone, kInOrder, kOutOfOrder };

class WaitLimit {
 public:
  // The first two wait before the snapshot, and kRead for optional_wait at most.
  enum class Purpose : uint8_t { kRead, kLikelyWrite, kWrite };

  // `other_locks` is a function because it is expensive, and most transactions do not wait.
  WaitLimit(Purpose purpose, std::function<OtherLocks()> other_locks, AppThreads& threads,
            const LockTimings& timings, Deadline now)
      : purpose_(purpose),
        other_locks_(std::move(other_locks)),
        threads_(threads),
        timings_(timings),
        progress_at_(now) {}

  // Called before each call of the busy handler. `newest_commit` is the log index of the database's newest commit.
  bool allows_wait(uint64_t newest_commit, Deadline now);
  // Also called if the wait is for the lock of this process, and not for a lease. `has_slept` is true if the busy
  // handler sleeps in xSleep. Any other handler is expected to let the application's threads run.
  bool allows_wait_for(const BlockingWriteLock::Holder& holder, bool is_last_thread, bool has_slept,
                       Deadline now);
  // Called when the busy handler gives up.
  void timed_out(Deadline now);

  // Returns the time beyond which xSleep must not sleep.
  [[nodiscard]] Deadline sleep_end() const;
  // True if the wait ends after optional_wait, because the transaction may only read.
  [[nodiscard]] bool is_optional() const { return purpose_ == Purpose::kRead; }
  // Returns why the wait was ended, for an error message; null if it was not.
  [[nodiscard]] const char* deadlock() const { return deadlock_; }

 private:
  [[nodiscard]] Deadline end_of_suspicion(Deadline now) const;
  bool give_up(const char* deadlock);

  const Purpose purpose_;
  const std::function<OtherLocks()> other_locks_;
  AppThreads& threads_;
  const LockTimings& timings_;
  uint64_t newest_commit_ = UINT64_MAX;
  Deadline progress_at_;                        // when the wait began, or a write last saw a new commit
  Deadline suspected_since_ = Deadline::max();  // since when the holder may need this thread
  bool blocks_thread_ = false;                  // true if the wait may keep the holder from running
  Deadline sleep_end_ = Deadline::max();
  const char* deadlock_ = nullptr;
};

}  // namespace dqlite::vfs
