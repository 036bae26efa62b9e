// The write lock of a database, for an adoption or a restore, which commit pages without SQLite. One thread.
#pragma once

#include <string>
#include <utility>

#include "vfs/access/write_access.h"

namespace dqlite::vfs {

class HeldWriteLock : public LockOwner {
 public:
  // `who` names the holder in the messages of other writers.
  HeldWriteLock(WriteAccess& writer, std::string who) : LockOwner{std::move(who), false}, writer_(writer) {}
  ~HeldWriteLock() { writer_.release(this); }
  HeldWriteLock(const HeldWriteLock&) = delete;
  HeldWriteLock& operator=(const HeldWriteLock&) = delete;

  // The tip may still have proposals on return.
  Result<WriteGrant> acquire(Deadline deadline, int timeout_ms) {
    BlockingWriteLock& lock = writer_.write_lock();
    Result<WriteGrant> grant = Status::unexplained(Code::kTimeout);
    if (lock.acquire(this) ||
        (lock.wait(this, deadline, BlockingWriteLock::kUnlimited) && lock.acquire(this)))
      grant = writer_.request_grant(deadline, timeout_ms);
    if (grant.status().reason() == Reason::kUnexplained)
      return Status(Code::kTimeout, "timed out waiting for the write lock of " + writer_.name());
    if (grant.is_ok()) writer_.claim(*grant);
    return grant;
  }

 private:
  WriteAccess& writer_;
};

}  // namespace dqlite::vfs
