#include "vfs/lock/wait_limit.h"

#include <algorithm>

namespace dqlite::vfs {

bool WaitLimit::allows_wait(uint64_t newest_commit, Deadline now) {
  const OtherLocks others = other_locks_();
  if (others == OtherLocks::kNone && purpose_ != Purpose::kRead) return true;
  const bool is_in_order = others != OtherLocks::kOutOfOrder;
  Clock::duration limit = is_in_order ? timings_.optional_wait : timings_.out_of_order_wait;
  if (purpose_ != Purpose::kWrite) return now - progress_at_ < limit;
  if (std::exchange(newest_commit_, newest_commit) < newest_commit) progress_at_ = now;
  // The other side of a deadlock that has just timed out keeps its long limit, and so gets the lock.
  if (!threads_.lock_deadlocks().is_recent(progress_at_))
    limit = timings_.deadlock_timeout * (is_in_order ? 2 : 1);
  if (now - progress_at_ < limit) return true;
  threads_.lock_deadlocks().record(now, timings_);
  return give_up("this transaction holds the write lock of another database");
}

bool WaitLimit::allows_wait_for(const BlockingWriteLock::Holder& holder, bool is_last_thread, bool has_slept,
                                Deadline now) {
  const bool is_write = purpose_ == Purpose::kWrite;
  const bool is_local = holder.exists && !holder.is_remote;
  const bool may_need_thread = holder.is_this_thread || is_last_thread || !threads_.are_concurrent();
  // A reservation is no deadlock: it expires, or its owner is running and waits for a lease.
  const bool is_suspected = is_local && may_need_thread &&
                            (!is_write || holder.is_writing || threads_.thread_deadlocks().is_recent(now));
  blocks_thread_ = has_slept || holder.is_this_thread;
  suspected_since_ = is_suspected ? std::min(suspected_since_, now) : Deadline::max();
  sleep_end_ = is_suspected ? end_of_suspicion(now) : Deadline::max();
  if (!is_local) return is_write || holder.held_for < timings_.long_remote_hold;
  if (holder.is_this_thread && (!is_write || (holder.is_writing && !threads_.share_connections())))
    return give_up("the other transaction runs on the same thread");
  if (blocks_thread_ && now >= sleep_end_) {
    threads_.trial_timed_out();
    return give_up("the other transaction may be unable to run while this thread waits");
  }
  if (holder.held_for < timings_.long_hold) return true;
  timed_out(now);
  return give_up("the other transaction belongs to this process, and may be waiting for this one");
}

Deadline WaitLimit::sleep_end() const {
  if (!is_optional()) return sleep_end_;

  return std::min(sleep_end_, progress_at_ + timings_.optional_wait);
}

// Returns how long this thread may block a holder that possibly needs it.
Deadline WaitLimit::end_of_suspicion(Deadline now) const {
  if (purpose_ == Purpose::kWrite)
    return threads_.thread_deadlocks().is_recent(now) ? suspected_since_ + timings_.brief_wait
                                                      : Deadline::max();
  if (threads_.are_concurrent()) return suspected_since_ + timings_.brief_wait;
  return threads_.has_trials_left() ? suspected_since_ + timings_.concurrency_trial : suspected_since_;
}

// A short wait is no evidence of a deadlock.
void WaitLimit::timed_out(Deadline now) {
  if (purpose_ == Purpose::kWrite && blocks_thread_ && suspected_since_ <= now - timings_.optional_wait)
    threads_.thread_deadlocks().record(now, timings_);
}

bool WaitLimit::give_up(const char* deadlock) {
  deadlock_ = deadlock;
  return false;
}

}  // namespace dqlite::vfs
