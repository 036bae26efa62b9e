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
  return follows_foreign_database() ? SnapshotUpgrade::Freedom::kMove : SnapshotUpgrade::Freedom::kMoveOrStay;
}

// True if a database that this node does not replicate comes before this one. SQLite commits its databases in
// order, so that database might stay committed after a refusal here [P12].
bool Connection::follows_foreign_database() const {
  if (!can_list_databases()) return connection_of(handle(), "main") != this;
  for (int i = 0; const char* schema = sqlite3_db_name(handle(), i); i++) {
    const Connection* ours = connection_of(handle(), schema);
    if (ours == this) return false;
    const bool is_open = sqlite3_db_filename(handle(), schema) != nullptr;  // `temp` is opened on demand
    if (is_open && (ours == nullptr || ours->access_.node != access_.node)) return true;
  }
  return false;
}

// Called when SQLite writes the commit frame of this database, before anything is sealed here. Refuses the
// COMMIT unless the transaction would have done the same on the tips of all its databases [P11, P12].
int Connection::validate_changes() {
  if (upgrade_.has_write_conflict()) return upgrade_.refuse_commit();
  // Databases that the transaction has locked and not changed get no commit frame of their own.
  for (Connection* sibling : ConnectionRegistry::of(handle())) {
    if (sibling->is_writing() && sibling->upgrade_.has_read_conflict())
      return sibling->upgrade_.refuse_commit();
  }
  return SQLITE_OK;
}

// Called in COMMIT_PHASETWO if no replicated database was changed. A transaction that has changed other
// databases is not refused, because these may be committed already.
int Connection::validate_without_changes() {
  if (!upgrade_.has_read_conflict() || follows_foreign_database() || plain_databases_written().would_stay)
    return SQLITE_OK;
  lock_.queue_next_transaction();
  return upgrade_.refuse_commit();
}

}  // namespace dqlite::vfs
