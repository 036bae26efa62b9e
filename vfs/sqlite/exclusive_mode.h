// PRAGMA locking_mode=EXCLUSIVE: the connections that have set it exclude each other, on all machines. Programs use it as the lock of their
// migrations, or to run only once. SQLite itself stays in the normal mode, and other connections are not kept out.
//
// The connection takes the lock of its database (lock_claim.h) when its next transaction begins, and keeps it until it closes or returns
// to NORMAL. A lost lock is taken again. But the program may have cached anything, so its writes fail for good if the database has changed
// meanwhile. Called on the connection's thread.
#pragma once

#include <memory>
#include <optional>
#include <utility>

#include "vfs/sqlite/connection_settings.h"
#include "vfs/sqlite/lock_claim.h"
#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::vfs {

class ExclusiveMode {
 public:
  ExclusiveMode(const DatabaseAccess& access, SqliteHandle& handle, const ConnectionSettings& settings)
      : access_(access), handle_(handle), settings_(settings) {}

  [[nodiscard]] bool is_on() const { return is_on_; }
  // Takes effect at the next call of `before_snapshot`, `before_write` or `after_transaction`.
  void set(bool is_on);
  // Returns null if the connection has taken no lock. The lock may be lost.
  [[nodiscard]] LockClaim* claim() const { return claim_.get(); }

  // Takes the lock if the connection lacks it, and then sets `has_taken`. Without `may_confirm`, a lock that may have expired counts as held.
  int before_snapshot(bool may_confirm, bool& has_taken);
  // Takes the lock for a transaction that has begun without one.
  int before_write();
  // Called with the state of each snapshot.
  void note_snapshot(const CommitMark& mark);
  // Called after each COMMIT, with the state after this connection's last change.
  void note_commit(const CommitMark& mark) {
    if (mark.index != std::exchange(commit_index_, mark.index)) seen_ = mark;
  }
  void after_transaction() {
    if (!is_on_) claim_.reset();
  }

 private:
  [[nodiscard]] bool wants_lock() const { return is_on_ && !lacks_name_ && !was_overtaken_; }
  int take_lock(int outage_code);
  LockClaim::Attempt wait_in_busy_handler(LockClaim& claim);
  LockClaim::Attempt wait_without_limit(LockClaim& claim, LockClaim::Attempt last);
  [[nodiscard]] std::string conflict(const LockClaim::Attempt& attempt) const;
  void warn(const std::string& message) const;

  const DatabaseAccess& access_;
  SqliteHandle& handle_;
  const ConnectionSettings& settings_;

  std::unique_ptr<LockClaim> claim_;
  std::optional<CommitMark>
      seen_;  // the newest state that this connection has read under the lock, or committed
  uint64_t commit_index_ = 0;
  bool is_on_ = false;
  bool lacks_name_ =
      false;  // true if the cluster had no free name, so that the connection continues without a lock
  bool follows_loss_ = false;   // true until the first snapshot under a lock that replaces a lost one
  bool was_overtaken_ = false;  // true if that snapshot has differed from `seen_`
};

}  // namespace dqlite::vfs
