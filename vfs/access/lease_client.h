// The leases that this process has from one other process: the host or the leader.
//
// A lease that no transaction has claimed yet is *pending*. It belongs to the database, and serves whichever
// connection has the local write lock when it is granted. So a statement that SQLite retries keeps its place in the
// server's queue.
//
// Any thread. A thread of its own, `dqlite-loans`, maintains the leases for which no other thread is waiting.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "codec/base/threads/worker.h"
#include "vfs/access/lease.h"
#include "vfs/access/write_access.h"

namespace dqlite::vfs {

class LeaseClient {
 public:
  // `peer_check`: see LinkPool. `idle`: see LeaseState.
  LeaseClient(Dialer& dialer, const LockTimings& timings, Checks& checks, Clock::duration peer_check,
              std::optional<Clock::duration> idle = std::nullopt)
      : timings_(timings), checks_(checks), links_(dialer, timings, peer_check), idle_(idle) {}

  [[nodiscard]] const LockTimings& timings() const { return timings_; }
  [[nodiscard]] LinkPool& links() { return links_; }

  // Returns the pending lease of `access`, and creates it if there is none.
  std::shared_ptr<Lease> pending_lease(WriteAccess& access, int timeout_ms);
  // Gives a pending lease to one transaction.
  void claim(const std::shared_ptr<Lease>& lease);
  // Makes a lease pending again after its transaction, if its round continues. It is kept for `linger` even if no
  // writer wants it.
  void hand_back(WriteAccess& access, std::shared_ptr<Lease> lease, Clock::duration linger = {}) noexcept;
  // Ends the pending lease of `access`.
  void cancel(const WriteAccess& access);
  // Releases the pending lease of `access` if it is granted and the local lock is free.
  void maintain(const WriteAccess& access);
  // Returns a lease for a COMMIT that is sent again. It is claimed from the start.
  std::shared_ptr<Lease> lease_for_retry(WriteAccess& access, int timeout_ms);
  // Returns a name that no other transaction has.
  Result<uint64_t> next_name();

 private:
  std::shared_ptr<Lease> make_lease(WriteAccess& access, sharing::Acquire request) DQLITE_REQUIRES(mutex_);
  static void maintain(std::shared_ptr<Lease> lease) noexcept;
  Deadline step();
  Deadline maintain_all() DQLITE_REQUIRES(mutex_);

  const LockTimings& timings_;
  Checks& checks_;
  LinkPool links_;
  const std::optional<Clock::duration> idle_;
  Mutex mutex_;
  std::map<const WriteAccess*, std::shared_ptr<Lease>> pending_ DQLITE_GUARDED_BY(mutex_);
  std::vector<std::weak_ptr<Lease>> leases_ DQLITE_GUARDED_BY(mutex_);
  uint64_t last_name_ DQLITE_GUARDED_BY(mutex_) = 0;
  Deadline next_check_ DQLITE_GUARDED_BY(mutex_) = Deadline::max();
  base::Worker worker_{"dqlite-loans", [this] { return step(); }, base::Worker::OnNoMemory::kThrow};
};

}  // namespace dqlite::vfs
