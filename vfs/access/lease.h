// The write lock of one database, leased from another process.
//
// A guest's lease covers one transaction. A follower's covers a *round*: one transaction for each writer that was
// waiting there when the lease was granted, as long as they commit by proposals (follower_tip.h).
//
// Each lease has its own link. It sends Acquire, and then heartbeats until it ends, because the server revokes the
// lease of a silent client (vfs/sharing/lease_session.h). Revoking affects liveness only: the transaction acquires a
// new lease at COMMIT, and succeeds if nobody has written in between.
//
// The holder of the local write lock calls `await`. The LeaseClient's thread calls `maintain`.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "codec/base/mutex.h"
#include "vfs/access/write_access.h"
#include "vfs/link/link_pool.h"
#include "vfs/lock/blocking_write_lock.h"

namespace dqlite::vfs {

class Lease {
 public:
  // `local`: the lock whose holder will use the lease. Null: the lease is claimed from the start.
  Lease(LinkPool& links, const LockTimings& timings, WriteAccess& access, sharing::Acquire request,
        BlockingWriteLock* local)
      : links_(links),
        timings_(timings),
        access_(access.shared_from_this()),
        request_(std::move(request)),
        local_(local),
        wanted_until_(local != nullptr ? Deadline::min() : Deadline::max()) {}
  ~Lease() { release(); }
  Lease(const Lease&) = delete;
  Lease& operator=(const Lease&) = delete;

  // Waits until the lease is granted, by whichever process is the server by then. kTimeout: not yet.
  Result<sharing::Grant> await(Deadline deadline);
  // Returns the grant with the leader's proposals until `begin_round`, and afterwards null.
  [[nodiscard]] std::shared_ptr<const sharing::Grant> unadopted_tip();
  void begin_round(size_t transactions);
  [[nodiscard]] bool is_in_round();
  // Sends a proposal, and releases the lease unless its round continues with a next writer. Returns false, or throws,
  // if nothing was sent. Otherwise the leader may have the proposal, and `link` can be watched.
  bool propose(const sharing::Proposal& proposal, bool has_next_writer, std::weak_ptr<Link>& link);
  // True if the lease is granted, and a proposal was sent under it.
  [[nodiscard]] bool has_proposed();
  // Returns the grant, without the proposals. Its `lease` is 0 if the lease is known to have ended.
  [[nodiscard]] sharing::Grant grant();
  // True if the lease is neither queued nor granted.
  [[nodiscard]] bool is_idle() const { return asked_at() == Deadline::min(); }
  [[nodiscard]] Deadline asked_at() const { return asked_at_; }
  [[nodiscard]] Deadline granted_at() const { return granted_at_; }
  // Returns the deadline of a running `await`, which maintains the lease by itself. Otherwise Deadline::min().
  [[nodiscard]] Deadline awaited_until() const { return awaited_until_; }

  // Called when a transaction begins to write, when SQLite reads or writes a page for it, and when it has
  // released WRITE without changes.
  void claim();
  // Undoes `claim` for the next transaction of a round.
  void unclaim(BlockingWriteLock& local, Deadline wanted_until);
  void touch() { was_called_.store(true, std::memory_order_relaxed); }
  void finish() { wanted_until_ = Clock::now() + timings_.lease_linger; }
  // Gives the present transaction an idle timeout of its own. 0: it has the timeout that `maintain` is given.
  void set_idle_timeout(uint32_t idle_ms) { idle_ms_ = idle_ms; }
  // Makes `maintain` call `touch` whenever `was_active` returns true. That function must not block. When this call
  // returns, the previous function is not running.
  void watch(std::function<bool()> was_active);

  // Tells the server that the transaction is a guest's, and outlives this process.
  void pass_to_guest();

  // Sends a heartbeat if one is due. Releases the lease if no transaction wants it [G23], or if its transaction has been
  // inactive for its idle timeout, which is `idle` by default. A guest has no `idle`: its heartbeats tell the host, which
  // knows whether the node is a follower. Never blocks.
  void maintain(std::optional<Clock::duration> idle);
  // Returns the link for a COMMIT, which ends the lease. Null if it has ended already.
  std::shared_ptr<Link> take_link();

 private:
  Result<sharing::Grant> await_locked(Deadline deadline) DQLITE_REQUIRES(mutex_);
  Status send_request(Deadline deadline) DQLITE_REQUIRES(mutex_);
  Status receive_reply(Deadline deadline) DQLITE_REQUIRES(mutex_);
  void send_heartbeat_if_due(Deadline now) DQLITE_REQUIRES(mutex_);
  [[nodiscard]] bool has_idled(Deadline now, Clock::duration by_default) const DQLITE_REQUIRES(mutex_);
  void release() noexcept DQLITE_REQUIRES(mutex_);

  LinkPool& links_;
  const LockTimings& timings_;
  const std::shared_ptr<WriteAccess> access_;  // which owns the local lock
  const sharing::Acquire request_;
  std::atomic<BlockingWriteLock*> local_;
  std::atomic<bool> was_called_{false};
  std::atomic<uint32_t> idle_ms_{0};
  std::atomic<Deadline> wanted_until_;               // even if the local lock is free
  std::atomic<Deadline> asked_at_{Deadline::min()};  // min: idle
  std::atomic<Deadline> granted_at_{Deadline::min()};
  std::atomic<Deadline> awaited_until_{Deadline::min()};

  Mutex mutex_;                                           // held while `await` waits
  std::shared_ptr<Link> link_ DQLITE_GUARDED_BY(mutex_);  // null: not in the server's queue
  sharing::Grant grant_ DQLITE_GUARDED_BY(mutex_);
  std::shared_ptr<const sharing::Grant> unadopted_ DQLITE_GUARDED_BY(mutex_);
  std::function<bool()> was_active_ DQLITE_GUARDED_BY(mutex_);
  size_t round_size_ DQLITE_GUARDED_BY(mutex_) = 0;
  size_t proposal_count_ DQLITE_GUARDED_BY(mutex_) = 0;
  bool is_for_guest_ DQLITE_GUARDED_BY(mutex_) = false;  // true if the server was told so
  std::string reason_ DQLITE_GUARDED_BY(mutex_);         // why the server lets it wait
  Deadline heard_at_ DQLITE_GUARDED_BY(mutex_);
  Deadline heartbeat_at_ DQLITE_GUARDED_BY(mutex_);
  Deadline used_at_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
