// The write turn of one database, borrowed from another process for one transaction.
//
// A loan has a link to itself. It sends Acquire, and then heartbeats until it ends: the lender takes the turn
// away from a borrower that is silent (vfs/sharing/link_handler.h). Nothing rests on these times but who waits: a
// transaction whose loan has ended borrows again at COMMIT, and succeeds if nobody wrote in between.
//
// The thread that has the local write turn calls `await`; the LeaseClient's thread calls `tend`.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <string>

#include "vfs/link/link_pool.h"
#include "vfs/lock/blocking_write_lock.h"

namespace dqlite::vfs {

class Lease {
 public:
  // `local`: the turn whose holder will use the loan; null: it is claimed from the beginning.
  Lease(LinkPool& links, const LockTimings& timings, sharing::Acquire request, BlockingWriteLock* local)
      : links_(links),
        timings_(timings),
        request_(std::move(request)),
        local_(local),
        wanted_until_(local != nullptr ? Deadline::min() : Deadline::max()) {}
  ~Lease() { give_back(); }
  Lease(const Lease&) = delete;
  Lease& operator=(const Lease&) = delete;

  // Waits until the turn is lent, by whichever process lends it by then. kTimeout: not yet.
  Result<sharing::Grant> await(Deadline deadline);
  // What was lent, if the loan has not ended as far as is known here; else its `lease` is 0.
  [[nodiscard]] sharing::Grant grant();
  // True if it is neither in line nor lent.
  [[nodiscard]] bool is_idle() const { return asked_at() == Deadline::min(); }
  [[nodiscard]] Deadline asked_at() const { return asked_at_; }
  [[nodiscard]] Deadline granted_at() const { return granted_at_; }

  // Called when a transaction begins to write, when SQLite reads or writes a page for it, and when it has
  // released WRITE without changes.
  void claim();
  void touch() { was_called_.store(true, std::memory_order_relaxed); }
  void finish() { wanted_until_ = Clock::now() + timings_.lease_linger; }

  // Tells the lender that the transaction is a guest's, and outlives this process.
  void pass_to_guest();

  // Sends a heartbeat if one is due, and gives back a turn that nobody uses [G23], or for which SQLite was not
  // called during `idle`. Never waits.
  void tend(Clock::duration idle);
  // Returns the link for a COMMIT, which ends the loan. Null: it has ended already.
  std::unique_ptr<Link> take_link();

 private:
  Status send_request(Deadline deadline);
  Status receive_answer(Deadline deadline);
  void beat(Deadline now);
  void give_back() noexcept;

  LinkPool& links_;
  const LockTimings& timings_;
  const sharing::Acquire request_;
  std::atomic<BlockingWriteLock*> local_;
  std::atomic<bool> was_called_{false};
  std::atomic<Deadline> wanted_until_;               // even if nobody has the local turn
  std::atomic<Deadline> asked_at_{Deadline::min()};  // min: nobody waits for it
  std::atomic<Deadline> granted_at_{Deadline::min()};

  std::mutex mutex_;            // guards what follows; held while `await` waits
  std::unique_ptr<Link> link_;  // null: not in line
  sharing::Grant grant_;
  std::string reason_;  // why it waits
  Deadline heard_at_;
  Deadline beaten_at_;
  Deadline used_at_;
};

}  // namespace dqlite::vfs
