// Transactions that read first and write later, while others write.
//
// SQLite refuses the first write of such a transaction (SQLITE_BUSY_SNAPSHOT) if anybody has committed since
// it began. Here it depends on which of the pages that SQLite knows have changed:
//
//   none           The snapshot moves to the tip. SQLite must not notice that, so its wal-index stays as it
//                  is, and pages are found by their page numbers from then on.
//   only the size  SQLite cannot learn a new size or free list within a transaction. So the transaction takes
//   or free list   the write lock and stays on its snapshot. COMMIT validates it, and puts its pages on the
//                  tip (`validate_changes`).
//   any other      The write is refused.
//
// Three conditions always hold:
//
// - SQLite sees one real state, with its own changes. No page is altered or refused, so a conflict is reported
//   when the write lock is taken or at COMMIT, and never in the middle of a statement.
// - Until SQLite has WRITE, it is given committed pages only.
// - `shown_.cached_pages` has every page that SQLite may know. SQLite's cache outlives a transaction, so the
//   pages in it count as read by the next one.
#include <algorithm>
#include <cstring>

#include "codec/base/clock.h"
#include "vfs/pages/allocation.h"
#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {

// Answers the WRITE lock of a transaction that has read already. Grants it unless there is a conflict.
int Connection::write_after_reading(LockClient::Attempt& attempt) {
  const bool is_newest = attempt.has_lock && is_as_shown() && view_.is_tip();
  std::optional<DatabaseView> tip;
  const bool may_write = is_newest || (attempt.has_lock && upgrade_snapshot(tip));
  lock_.record_first_write(attempt, may_write);
  if (may_write) return write_.begin(std::move(*attempt.grant), std::move(tip));
  has_conflict_ |= attempt.has_lock;
  lock_.queue_next_transaction();
  return attempt.has_lock ? refuse_conflict() : lock_.refuse_busy(attempt.grant.status());
}

int Connection::refuse_conflict() {
  return handle_.fail(SQLITE_BUSY_SNAPSHOT, "another transaction has changed what this one read of " +
                                                name() +
                                                ": nothing of it is committed; ROLLBACK, and do it again");
}

// True if SQLite reads exactly the state of the snapshot.
bool Connection::is_as_shown() const {
  return view_.is_exact() && !schema_.shows_placeholder();
}

// True if the transaction only reads another replicated database, which was changed since. That snapshot
// cannot move, so on the tip here it could see half of a transaction over both [P13].
bool Connection::reads_older_state_elsewhere() const {
  const std::vector<Connection*> siblings = ConnectionRegistry::of(handle());
  return std::any_of(siblings.begin(), siblings.end(), [this](Connection* sibling) {
    if (sibling == this || !sibling->view_.has_read_lock() || !sibling->write_.is_idle()) return false;
    return !sibling->is_as_shown() || !sibling->view_.is_tip();
  });
}

// Prepares a snapshot that is older than the tip for a write. Either it moves to the tip, or it stays and
// `tip` is set. Returns false, and changes nothing, if there is a conflict.
bool Connection::upgrade_snapshot(std::optional<DatabaseView>& tip) {
  // Without pages there is nothing to compare. A snapshot moves once.
  const bool has_moved = view_.reads_by_number();
  if (!is_as_shown() || has_moved || view_.snapshot().mark.page_count == 0 || reads_older_state_elsewhere())
    return false;
  Database::Changes changes = view_.changes();
  if (changes.in_other_pages) return false;
  if (changes.in_page1) {
    if (may_stay_on_snapshot()) tip = std::move(changes.tip);
    return tip.has_value();
  }
  return view_.move_to_tip(changes.tip);
}

// True if page 1 has changed only in the size and the free list, and a refusal at COMMIT would be in time.
//
// Staying pays for transactions that an application repeats, such as its requests. One of a kind that has never
// written (a shell, a script, a migration) is refused before it does its work, where SQLite would refuse it.
bool Connection::may_stay_on_snapshot() {
  if (!lock_.has_written_before() || has_conflict_ || follows_foreign_database()) return false;
  const Result<SharedPage> now = access_.state->tip_page(1);
  return now && *now != nullptr && differs_only_in_allocation(view_.page1(), **now);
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

// True if the transaction stayed on its snapshot, and has read or written a page that differs on the tip.
bool Connection::has_read_changed_pages() {
  return write_.tip() && view_.changes().in_other_pages;
}

// Called when SQLite writes the commit frame of this database, before anything is sealed here. Refuses the
// COMMIT unless the transaction would have done the same on the tips of all its databases [P11, P12].
int Connection::validate_changes() {
  if (write_.tip()) {
    // Another running statement would keep the snapshot after the COMMIT. That snapshot with the changes of
    // this transaction is no state that the database ever had [P15].
    const bool keeps_snapshot = next_running(handle(), next_running(handle())) != nullptr;
    const uint32_t page_count = std::min(view_.snapshot().mark.page_count, write_.tip()->mark.page_count);
    if (keeps_snapshot || !is_independent_of_allocation(write_.frames(), page_count)) return refuse_commit();
  }
  // Databases that the transaction has locked and not changed get no commit frame of their own.
  for (Connection* sibling : ConnectionRegistry::of(handle())) {
    if (sibling->is_writing() && sibling->has_read_changed_pages()) return sibling->refuse_commit();
  }
  return SQLITE_OK;
}

// Called in COMMIT_PHASETWO if no replicated database was changed. A transaction that has changed other
// databases is not refused, because these may be committed already.
int Connection::validate_without_changes() {
  if (!has_read_changed_pages() || follows_foreign_database() || plain_databases_written().would_stay)
    return SQLITE_OK;
  lock_.queue_next_transaction();
  return refuse_commit();
}

// SQLite rolls the transaction back after this extended code. After plain SQLITE_BUSY it would keep it [A11].
int Connection::refuse_commit() {
  write_.note_conflict();
  lock_.record_conflict_at_commit();
  return handle_.fail(SQLITE_BUSY_SNAPSHOT,
                      "transaction not committed: another transaction has changed the size of " + name() +
                          " or pages that this one used; retry it from BEGIN");
}

}  // namespace dqlite::vfs
