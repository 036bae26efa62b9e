// Lets transactions survive a failover. The pages of a transaction that lost its leader or its host still fit only
// until another transaction is committed. So three short waits favour such transactions over new ones:
//
// - Grace period (this class). After a failover new writers wait, while interrupted COMMITs are sent again. These
//   may depend on each other and arrive in any order, so each one prolongs the period.
// - Kept lease (LeaseTable::keep_for). If a follower's host is killed while its guest has a transaction open, the
//   leader keeps the lease for that follower's next host.
// - Host commit (GuestDatabase::request_grant). Nobody resends a proposal of a killed host's own threads, so a guest
//   lets such a proposal leave the process before it depends on it.
//
// The times are the `grace_*` fields of LockTimings. Any thread.
#pragma once

#include <algorithm>
#include <atomic>

#include "codec/base/threads/mutex.h"
#include "vfs/lock/lock_timings.h"

namespace dqlite::vfs {

class FailoverGrace {
 public:
  explicit FailoverGrace(const LockTimings& timings) : timings_(timings) {}

  void begin(Deadline now) { ends_at_ = now + timings_.grace_period.load(); }
  void prolong(Deadline now) {
    if (lasts(now)) begin(now);
  }
  [[nodiscard]] bool lasts(Deadline now) const { return now < ends_at_.load(); }
  // Called when the node stops leading, because no COMMIT can return to it then.
  void end() {
    MutexLock lock(mutex_);
    ends_at_ = Deadline::min();
    ended_.notify_all();
  }
  // Returns when the period is over, or at `deadline`.
  void wait(Deadline deadline) {
    MutexLock lock(mutex_);
    while (Clock::now() < std::min(deadline, ends_at_.load()))
      ended_.wait_until(mutex_, std::min(deadline, ends_at_.load()));
  }

 private:
  const LockTimings& timings_;
  std::atomic<Deadline> ends_at_{Deadline::min()};
  Mutex mutex_;  // guards no field; keeps `end` from slipping between a waiter's check and its sleep
  Condition ended_;
};

}  // namespace dqlite::vfs
