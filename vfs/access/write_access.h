// How the connections of this process get to write to one database, and what they bring to a COMMIT.
//
// A connection first acquires the write lock of its own process. In the leader's host that is all. Elsewhere it then
// leases the lock of the next process on the way to the leader:
//
//   guest ──lease──▶ its host, a follower ──lease──▶ the leader's host
//
// So whatever concerns threads and interpreter locks is decided within one process [G22]. Any thread; an object
// ends with its last connection or lease.
#pragma once

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/worker.h"
#include "codec/sharing.h"
#include "vfs/commit/committer.h"
#include "vfs/lock/blocking_write_lock.h"

namespace dqlite::vfs {

class Lease;

// The right to commit on the tip. A lease ends with the last copy of its grant.
struct WriteGrant {
  uint64_t term = 0;
  std::shared_ptr<Lease> lease{};  // null: this process leads
};

class WriteAccess : public std::enable_shared_from_this<WriteAccess> {
 public:
  virtual ~WriteAccess() = default;
  [[nodiscard]] virtual const std::string& name() const = 0;
  // Returns 0 until this process knows that the cluster has created the database.
  [[nodiscard]] virtual uint64_t id() = 0;
  [[nodiscard]] virtual bool is_dropped() = 0;
  [[nodiscard]] virtual BlockingWriteLock& write_lock() = 0;
  // True in a guest if many writers wait in its host.
  [[nodiscard]] virtual bool has_long_queue() { return false; }
  // Returns a message that names a long holder of `write_lock`, or nothing.
  [[nodiscard]] std::string why_busy(bool for_member = false) {
    const std::string holder = write_lock().long_holder(for_member);
    return holder.empty() ? holder : name() + " is locked: the write lock is held by " + holder;
  }

  // Returns a grant for the holder of `write_lock`, who can then read the tip. Waits until `deadline`, and for a new
  // lease at least `first_reply`. Without a deadline, that is `long_queue_wait` if the queue is long. kTimeout: not yet, and the
  // request keeps its place in the queue; the message may be empty. `timeout_ms` is the connection's.
  virtual Result<WriteGrant> request_grant(Deadline deadline, int timeout_ms) = 0;
  // Called when a transaction begins to write under that grant. The next transaction needs a new lease.
  virtual void claim(const WriteGrant& grant) = 0;
  // Undoes `claim`. Unless the lease has ended, it serves the next transaction that has `write_lock`.
  virtual void hand_back(std::shared_ptr<Lease> lease) = 0;
  // Releases `write_lock`, and a pending lease that no other connection wants.
  virtual void release(WriteLock::Owner owner) = 0;
  // Fills in the fields of `request` that say which database is meant.
  virtual void identify(codec::sharing::Acquire& request) = 0;
  // Returns the log index of a transaction that was sent before the database was dropped. kNotCommitted or kUnknown
  // otherwise. The arguments are those of codec::sharing::Commit.
  virtual Result<uint64_t> outcome_after_drop(uint64_t name, uint64_t sent_after, Deadline deadline) = 0;
};

// One database of a transaction.
struct CommitPart {
  WriteAccess* access = nullptr;
  WriteGrant grant{};
  DatabaseCommit change{};  // without frames if the database was only locked
  // The state after the commit. Its sequence is 0 if its frames cannot be found on this node.
  CommitMark after{};
};

struct CommitTerms {
  int timeout_ms = 0;
  // Those of a transaction of another process: see codec::sharing::Commit.
  uint64_t name = 0;
  uint64_t sent_term = 0;
  uint64_t sent_after = 0;
  // True if that process has lost its link. It may retry the transaction then, so this one must not.
  Cancel is_cancelled{};
  // Not 0: the application has asked for `name`. See TransactionName::after.
  uint64_t named_after = 0;
  codec::Fences fences{};        // of the program and the connection that commit
  bool is_for_follower = false;  // true if another member waits for the readers, instead of this one
};

// Returns the `timeout_ms` that ends at `deadline`.
inline int milliseconds_until(Deadline deadline) {
  const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now());
  return static_cast<int>(std::max<int64_t>(left.count(), 0));
}

}  // namespace dqlite::vfs
