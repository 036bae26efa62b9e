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

using std::chrono::steady_clock;

// Waits until a frame is committed, before SQLite is given its page. The application must not see the page
// earlier, and an older version will not do either, since the transaction is to write on the tip.
//
// If the frame is withdrawn, or is not committed within `commit_wait` since there is no majority, the
// transaction goes on with the newest commit. All that it has read so far is the same there [P3, P4].
void Connection::wait_for_frame(uint64_t sequence) {
  if (shown_.view.committed >= sequence) return;
  const Deadline begin = steady_clock::now();
  bool is_lost = false;
  for (Deadline now = begin; shown_.view.committed < sequence; now = steady_clock::now()) {
    if (is_lost || now >= begin + timings().commit_wait) {
      deferred_.by_number_until = access_.state->fall_back();
      shown_.drops_cache = true;  // the header describes a newer state than SQLite was given
      break;
    }
    shown_.view.committed = access_.state->wait_frame(sequence, now + timings().commit_step, is_lost);
    lock_.renew();  // [P5]
  }
  lock_.exclude_from_think_time(steady_clock::now() - begin);
}

// Answers the WRITE lock of a transaction that has read already. Grants it unless there is a conflict.
int Connection::write_after_reading(LockClient::Attempt& attempt) {
  const bool is_newest = attempt.has_lock && is_as_shown() && access_.state->is_tip(shown_.view.mark);
  std::optional<DatabaseView> tip;
  const bool may_write = is_newest || (attempt.has_lock && upgrade_snapshot(tip));
  lock_.record_first_write(attempt, may_write);
  if (may_write) {
    begin_writing(std::move(*attempt.grant));
    write_.tip = std::move(tip);
    return SQLITE_OK;
  }
  deferred_.has_conflict |= attempt.has_lock;
  lock_.queue_next_transaction();
  return attempt.has_lock ? refuse_conflict() : lock_.refuse_busy(attempt.grant.status());
}

int Connection::refuse_conflict() {
  return handle_.fail(SQLITE_BUSY_SNAPSHOT, "another transaction has changed what this one read of " +
                                                name() +
                                                ": nothing of it is committed; ROLLBACK, and do it again");
}

// True if SQLite reads exactly the state that was shown last: what its wal-index header describes, or since
// the snapshot moved or an open statement outlived a COMMIT, the same by page numbers.
bool Connection::is_as_shown() const {
  const uint64_t until = deferred_.by_number_until;
  const bool has_all = until == 0 || until == shown_.view.mark.sequence;
  return has_all && !shown_.must_rebuild && !shown_.is_lost && schema_.cookie == 0;
}

// True if the transaction only reads another replicated database, which was changed since. That snapshot
// cannot move, so on the tip here it could see half of a transaction over both [P13].
bool Connection::reads_older_state_elsewhere() const {
  const std::vector<Connection*> siblings = ConnectionRegistry::of(handle());
  return std::any_of(siblings.begin(), siblings.end(), [this](Connection* sibling) {
    if (sibling == this || !sibling->read_held_ || sibling->write_.phase != WritePhase::kNone) return false;
    return !sibling->is_as_shown() || !sibling->access_.state->is_tip(sibling->shown_.view.mark);
  });
}

// Prepares a snapshot that is older than the tip for a write. Either it moves to the tip, or it stays and
// `tip` is set. Returns false, and changes nothing, if there is a conflict.
bool Connection::upgrade_snapshot(std::optional<DatabaseView>& tip) {
  // Without pages there is nothing to compare. A snapshot moves once.
  const bool has_moved = deferred_.by_number_until != 0;
  if (!is_as_shown() || has_moved || shown_.view.mark.page_count == 0 || reads_older_state_elsewhere())
    return false;
  Database::Changes changes = access_.state->changes_since(shown_.view, shown_.cached_pages);
  if (changes.in_other_pages) return false;
  if (changes.in_page1) {
    if (may_stay_on_snapshot()) tip = std::move(changes.tip);
    return tip.has_value();
  }
  const std::optional<DatabaseView> moved = access_.state->move_to_tip(changes.tip);
  if (!moved) return false;
  shown_.view = *moved;
  deferred_.by_number_until = shown_.view.mark.sequence;
  shown_.has_own_frames = true;
  return true;
}

// True if page 1 has changed only in the size and the free list, and a refusal at COMMIT would be in time.
//
// Staying pays for transactions that an application repeats, such as its requests. One of a kind that has never
// written (a shell, a script, a migration) is refused before it does its work, where SQLite would refuse it.
bool Connection::may_stay_on_snapshot() {
  if (!lock_.has_written_before() || deferred_.has_conflict || follows_foreign_database()) return false;
  const Result<SharedPage> now = access_.state->tip_page(1);
  return now && *now != nullptr && differs_only_in_allocation(page1_as_shown(), **now);
}

// Returns page 1 of the snapshot, or nothing if it cannot be read.
Bytes Connection::page1_as_shown() {
  Bytes page(shown_.view.page_size);
  const std::optional<PageImage> frame = access_.state->newest_frame(1, shown_.view.mark.sequence);
  if (!frame) return {};
  const int rc = frame->number != 0 ? read_frame(*frame, page) : read_file(shown_.view, 1, 0, page);
  return rc == SQLITE_OK ? page : Bytes();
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
  return write_.tip && access_.state->changes_since(shown_.view, shown_.cached_pages).in_other_pages;
}

// Called when SQLite writes the commit frame of this database, before anything is sealed here. Refuses the
// COMMIT unless the transaction would have done the same on the tips of all its databases [P11, P12].
int Connection::validate_changes() {
  if (write_.tip) {
    // Another running statement would keep the snapshot after the COMMIT. That snapshot with the changes of
    // this transaction is no state that the database ever had [P15].
    const bool keeps_snapshot = next_running(handle(), next_running(handle())) != nullptr;
    const uint32_t page_count = std::min(shown_.view.mark.page_count, write_.tip->mark.page_count);
    if (keeps_snapshot || !is_independent_of_allocation(pending_.frames(), page_count))
      return refuse_commit();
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
  write_.has_conflict = true;
  lock_.record_conflict_at_commit();
  return handle_.fail(SQLITE_BUSY_SNAPSHOT,
                      "transaction not committed: another transaction has changed the size of " + name() +
                          " or pages that this one used; retry it from BEGIN");
}

// Reads a part of a page in its newest version up to `by_number_until`, from a frame or from the file.
int Connection::read_by_number(uint32_t page_number, size_t within, std::span<uint8_t> out) {
  if (out.size() == shown_.view.page_size) return read_whole_by_number(page_number, out);
  Bytes page(shown_.view.page_size);
  const int rc = read_whole_by_number(page_number, page);
  if (rc == SQLITE_OK) std::memcpy(out.data(), page.data() + within, out.size());
  return rc;
}

int Connection::read_whole_by_number(uint32_t page_number, std::span<uint8_t> page) {
  const std::optional<PageImage> frame = access_.state->newest_frame(page_number, deferred_.by_number_until);
  if (!frame) return fail_lost_frame();
  if (frame->number != 0) return read_frame(*frame, page);
  if (page_number <= shown_.view.file_page_count) return read_file(shown_.view, page_number, 0, page);
  std::fill(page.begin(), page.end(), uint8_t{0});
  return SQLITE_OK;
}

}  // namespace dqlite::vfs
