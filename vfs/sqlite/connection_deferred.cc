#include <algorithm>
#include <cstring>

#include "codec/base/clock.h"
#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {

// Answers the WRITE lock of a transaction that has read already. Grants it unless there is a conflict.
int Connection::write_after_reading(LockClient::Attempt& attempt) {
  std::optional<DatabaseView> tip;
  const bool may_write = attempt.has_lock && (sees_tip() || upgrade_.upgrade(upgrade_freedom(), tip));
  lock_.record_first_write(attempt, may_write);
  if (may_write) return write_.begin(std::move(*attempt.grant), std::move(tip));
  if (attempt.has_lock) return upgrade_.refuse_write();
  lock_.queue_next_transaction();
  return lock_.refuse_busy(attempt.grant.status());
}

// True if SQLite reads exactly the tip.
bool Connection::sees_tip() const {
  return view_.is_exact() && !schema_.shows_placeholder() && view_.is_tip();
}

SnapshotUpgrade::Freedom Connection::upgrade_freedom() const {
  if (schema_.shows_placeholder()) return SnapshotUpgrade::Freedom::kNone;
  // The snapshot of a database that the transaction only reads cannot move. If that database has changed since, the
  // transaction could see half of another transaction over both [P13].
  for (const Connection* sibling : ConnectionRegistry::of(handle())) {
    if (sibling != this && sibling->view_.has_read_lock() && sibling->write_.is_idle() &&
        !sibling->sees_tip())
      return SnapshotUpgrade::Freedom::kNone;
  }
  return follows_foreign_database(handle(), write_of, write_) ? SnapshotUpgrade::Freedom::kMove
                                                              : SnapshotUpgrade::Freedom::kMoveOrStay;
}

// Called when SQLite has written the commit frame of this database, and before it seals the transaction. Refuses the
// COMMIT unless the transaction would have done the same on the tips of all its databases [P11, P12]. Commits now if
// that cannot be done later.
int Connection::commit_phase_one() {
  if (upgrade_.has_write_conflict()) return upgrade_.refuse_commit();
  // Databases that the transaction has locked and not changed get no commit frame of their own.
  for (Connection* sibling : ConnectionRegistry::of(handle())) {
    if (sibling->is_writing() && sibling->upgrade_.has_read_conflict())
      return sibling->upgrade_.refuse_commit();
  }
  join_super_journal(handle());
  const PlainDatabases plain = plain_databases_written(handle(), write_of);
  return plain.hide_error || plain.would_stay ? commit_group().commit_early(plain) : SQLITE_OK;
}

}  // namespace dqlite::vfs
