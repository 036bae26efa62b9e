// Lets a deferred transaction write although others have committed since it began to read.
//
// Stock SQLite refuses the first write of such a transaction (SQLITE_BUSY_SNAPSHOT). Here it depends on which of the
// pages that SQLite knows have changed:
//
//   none           The snapshot moves to the tip. SQLite must not notice that, so its wal-index stays as it
//                  is, and pages are found by their page numbers from then on.
//   only the size  SQLite cannot learn a new size or free list within a transaction. So the transaction takes
//   or free list   the write lock and stays on its snapshot. COMMIT validates it, and puts its pages on the
//                  tip. The rules for that are pure functions in snapshot_upgrade.cc.
//   any other      The write is refused.
//
// Three conditions always hold:
//
// - SQLite sees one real state, with its own changes. No page is altered or refused, so a conflict is reported
//   when the write lock is taken or at COMMIT, and never in the middle of a statement.
// - Until SQLite has WRITE, it is given committed pages only.
// - WalView knows every page that SQLite may know. SQLite's cache outlives a transaction, so the pages in it count as
//   read by the next one.
//
// Called on the connection's thread.
#pragma once

#include <optional>

#include "vfs/sqlite/pending_write.h"

namespace dqlite::vfs {

class SnapshotUpgrade {
 public:
  // What the other databases of the transaction leave possible.
  enum class Freedom : uint8_t { kNone, kMove, kMoveOrStay };

  SnapshotUpgrade(const DatabaseAccess& access, SqliteHandle& handle, WalView& view, LockClient& lock,
                  PendingWrite& write)
      : access_(access), handle_(handle), view_(view), lock_(lock), write_(write) {}

  void begin_snapshot() { was_refused_ = false; }
  // Prepares a snapshot that is older than the tip for a write. Either it moves to the tip, or it stays and `tip` is
  // set. Returns false, and changes nothing, if there is a conflict. Requires the write lock.
  bool upgrade(Freedom freedom, std::optional<DatabaseView>& tip);
  int refuse_write();

  // --- at COMMIT; both are false unless the transaction has stayed on its snapshot [P11] ---
  // True if its frames cannot be put on the tip.
  [[nodiscard]] bool has_write_conflict() const;
  // True if it has read or written a page that differs on the tip.
  [[nodiscard]] bool has_read_conflict() const { return write_.tip() && view_.changes().in_other_pages; }
  int refuse_commit();

 private:
  bool may_stay();

  const DatabaseAccess& access_;
  SqliteHandle& handle_;
  WalView& view_;
  LockClient& lock_;
  PendingWrite& write_;
  bool was_refused_ = false;  // true if a write on this snapshot was refused for a conflict
};

}  // namespace dqlite::vfs
