// The write locks that this process holds for others, by the numbers of their leases. Any thread.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>

#include "codec/base/threads/mutex.h"
#include "vfs/access/host_access.h"

namespace dqlite::vfs {

class LeaseTable;

// A place in the queue for another process, and later its write lock. The destructor releases the lock, but not before
// `promised_until`. It sleeps until then, so the caller must hold no mutex.
struct LeasedLock : LockOwner {
  LeasedLock(LeaseTable& leases, std::shared_ptr<HostWriter> database, LockOwner client);
  ~LeasedLock();
  LeasedLock(const LeasedLock&) = delete;
  LeasedLock& operator=(const LeasedLock&) = delete;

  LeaseTable& table;
  const std::shared_ptr<HostWriter> owned_writer;
  HostWriter& writer = *owned_writer;
  WriteGrant grant;
  Deadline promised_until{};  // see LockPromise; zero once the client has given the lock up
};

class LeaseTable {
 public:
  // Stores a lock under a new lease number.
  uint64_t add(std::unique_ptr<LeasedLock> leased);
  // Runs `action` with a lock, for its own session. The lease ends unless that returns true. False if it has ended.
  bool use(uint64_t lease, const std::function<bool(LeasedLock&)>& action);
  // Removes a lock, for its own session or for one that commits several databases. Null if the lease has ended.
  // Waits for a running `use`, whose proposal the client may have seen committed already.
  std::unique_ptr<LeasedLock> take(uint64_t lease);

  // Keeps a lock for the next host of `member`, whose guest has an open transaction (failover_grace.h). Returns when
  // `take_kept` has fetched it, at `deadline`, or when the table is closed.
  void keep_for(uint64_t member, std::unique_ptr<LeasedLock> leased, Deadline deadline);
  std::unique_ptr<LeasedLock> take_kept(uint64_t member, const HostWriter& writer);  // null if there is none

  // Tells the sessions to grant no more leases, and waits until no LeasedLock exists.
  void close(Deadline deadline);
  [[nodiscard]] bool is_closed() const { return is_closed_; }
  void count_lock(int change);  // called by LeasedLock

 private:
  std::unique_ptr<LeasedLock> begin_use(uint64_t lease);
  void end_use(uint64_t lease, std::unique_ptr<LeasedLock> leased);

  std::atomic<bool> is_closed_{false};
  Mutex mutex_;
  Condition changed_;
  // A value is null during `use`.
  std::map<uint64_t, std::unique_ptr<LeasedLock>> leases_ DQLITE_GUARDED_BY(mutex_);
  // Each value points to the argument of a running `keep_for`.
  std::map<std::pair<uint64_t, const HostWriter*>, std::unique_ptr<LeasedLock>*> kept_
      DQLITE_GUARDED_BY(mutex_);
  uint64_t last_lease_ DQLITE_GUARDED_BY(mutex_) = 0;
  int lock_count_ DQLITE_GUARDED_BY(mutex_) = 0;
};

}  // namespace dqlite::vfs
