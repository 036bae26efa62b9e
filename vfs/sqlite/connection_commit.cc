#include <algorithm>

#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {

CommitGroup Connection::commit_group() {
  return {write_, parts_of<PendingWrite, &Connection::write_>(handle()), handle_, options_.timeout_ms};
}

const PendingWrite* Connection::write_of(sqlite3* handle, const char* schema) {
  const Connection* connection = connection_of(handle, schema);
  return connection != nullptr ? &connection->write_ : nullptr;
}

uint64_t Connection::position() {
  return std::max(write_.committed_index(), access_.state->committed().mark.index);
}

// Answers COMMIT_PHASETWO, which SQLite sends for one database after the other. The first call commits all of
// them, and the others return its outcome.
int Connection::commit_phase_two() {
  access_.node->app_threads().called();
  checkpoint_.follows_commit = true;
  if (!write_.outcome()) commit_transaction();
  return write_.end_phase_two();
}

// Commits all databases of this node that the transaction has locked for writing, and sets their outcomes.
void Connection::commit_transaction() {
  CommitGroup group = commit_group();
  if (group.has_changes()) return write_.set_outcome(group.commit());
  if (!write_.was_locked() || write_.is_committed_early()) return write_.set_outcome(SQLITE_OK);
  // A transaction that has changed other databases is not refused, because these may be committed already.
  if (upgrade_.has_read_conflict() && !follows_foreign_database(handle(), write_of, write_) &&
      !plain_databases_written(handle(), write_of).would_stay) {
    lock_.queue_next_transaction();
    return write_.set_outcome(upgrade_.refuse_commit());
  }
  write_.set_outcome(group.confirm_leadership());
}

// --- beside databases of other VFSes ---

int Connection::super_journal_deleted(const char* name) {
  sqlite3* handle = take_super_journal(name);
  if (handle == nullptr) return SQLITE_OK;
  for (Connection* sibling : ConnectionRegistry::of(handle)) {
    if (!sibling->write_.is_open() || sibling->write_.is_committed_early()) continue;
    if (!sibling->write_.outcome()) sibling->commit_transaction();
    if (sibling->write_.outcome() != SQLITE_OK) return *sibling->write_.outcome();
  }
  return SQLITE_OK;
}

}  // namespace dqlite::vfs
