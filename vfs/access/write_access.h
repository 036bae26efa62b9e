// How the connections of this process get to write to one database, and what they bring to a COMMIT.
//
// There are two lines. A connection first takes the write turn of its process. In the leader's host that is
// all; elsewhere it then borrows the turn of the next process on the way there:
//
//   guest ──borrows──▶ its host, a follower ──borrows──▶ the leader's host
//
// So whatever concerns threads, interpreter locks and connections of one thread is settled within a process
// [G22]. Any thread; an object lives as long as its node.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "vfs/commit/committer.h"
#include "vfs/lock/blocking_write_lock.h"

namespace dqlite::vfs {

class Lease;

// The right to commit on the tip. A loan ends with the last copy of its permit.
struct WriteGrant {
  uint64_t term = 0;
  std::shared_ptr<Lease> lease{};  // null: this process leads
};

class WriteAccess {
 public:
  virtual ~WriteAccess() = default;
  [[nodiscard]] virtual const std::string& name() const = 0;
  [[nodiscard]] virtual BlockingWriteLock& write_lock() = 0;
  // Says who keeps `write_lock` for long, or nothing.
  [[nodiscard]] std::string why_busy(bool for_member = false) {
    const std::string holder = write_lock().long_holder(for_member);
    return holder.empty() ? holder : name() + " is locked by a write transaction of " + holder;
  }

  // Returns a permit for the holder of `write_lock`; the tip is there to be read then. Waits until `deadline`, and
  // for a first answer a moment longer (`first_reply`). kTimeout: not yet, and the place in line stays;
  // the sentence may be empty. `timeout_ms`: the connection's.
  virtual Result<WriteGrant> ask(Deadline deadline, int timeout_ms) = 0;
  // Called when a transaction begins to write under that permit: the next `ask` borrows anew.
  virtual void claim(const WriteGrant& grant) = 0;
  // Releases `write_lock`, and a loan that nobody here has a use for.
  virtual void release(WriteLock::Owner owner) = 0;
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
  // True if that process has lost its link. It may repeat the transaction then, so this one must not.
  std::function<bool()> is_gone{};
  // Not 0: the application has asked for `name`. See TransactionName::after.
  uint64_t named_after = 0;
};

}  // namespace dqlite::vfs
