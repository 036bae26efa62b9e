// Which state SQLite is shown when it takes a read lock (`move_snapshot`).

#include <algorithm>
#include <array>
#include <new>
#include <string>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/log_queue.h"
#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {

using std::chrono::steady_clock;

namespace {

// Sets most frames to page 0 that a later one of the same page hides. Writers change the same few pages again
// and again, and each frame makes the page's chain in the wal-index longer. Only for committed frames: the
// index never goes back before those.
void drop_replaced(std::span<uint32_t> page_numbers) {
  std::array<uint32_t, 64> seen{};
  for (auto page = page_numbers.rbegin(); page != page_numbers.rend(); ++page) {
    if (std::exchange(seen[*page % seen.size()], *page) == *page) *page = 0;
  }
}

}  // namespace

std::atomic<uint64_t> Connection::renumber_after{32768};

bool Connection::is_renumbering_due(const DatabaseView& view) const {
  return view.backfill > shown_.offset + renumber_after.load(std::memory_order_relaxed);
}

// True if SQLite's wal-index and page cache are those of `view`, so that the header can stay as it is.
bool Connection::shows(const DatabaseView& view) const {
  return !shown_.must_rebuild && !shown_.drops_cache && !shown_.has_own_frames &&
         view.epoch == shown_.view.epoch && view.mark.sequence == shown_.view.mark.sequence &&
         shown_.cached_uncommitted <= view.committed;
}

// Writes `view`, which `access_.state` holds, into the wal-index. False: its frames are gone, since the whole copy
// was replaced meanwhile, or the host has ended or is silent.
bool Connection::show(const DatabaseView& view) {
  bool renumber = shown_.must_rebuild || view.epoch != shown_.view.epoch || view.backfill > shown_.indexed ||
                  is_renumbering_due(view);
  if (renumber) {
    index_.clear();
    // Frame 1 stands for everything in the file. So mxFrame is never 0, and SQLite writes no WAL header,
    // except for an empty database, whose page size that header tells [V-D6].
    shown_.offset = view.mark.page_count == 0 ? view.backfill : view.backfill - 1;
    shown_.indexed = view.backfill;
    shown_.salt++;
  } else if (shown_.has_own_frames || view.mark.sequence < shown_.indexed) {
    // SQLite's own frames, or those of a tip that was shown before: the next frames get the same numbers
    // [P18].
    shown_.indexed = std::min(shown_.indexed, view.mark.sequence);
    index_.cut(private_number(shown_.indexed));
  }
  shown_.must_rebuild = true;  // until the index is complete: memory may run out
  std::vector<uint32_t> page_numbers;
  if (!access_.state->page_numbers(shown_.indexed, view.mark.sequence, page_numbers)) return false;
  const uint64_t committed = view.committed - std::min(view.committed, shown_.indexed);
  drop_replaced(std::span(page_numbers).first(std::min<uint64_t>(committed, page_numbers.size())));
  for (uint32_t page_number : page_numbers) {
    shown_.indexed++;
    if (page_number != 0) index_.append(private_number(shown_.indexed), page_number);
  }

  WalIndexHeader header;
  header.change = ++shown_.change;
  uint32_t size = view.page_size;
  header.page_size = static_cast<uint16_t>((size & 0xff00) | (size >> 16));
  header.max_frame = private_number(view.mark.sequence);
  header.page_count = view.mark.page_count;
  header.salt[0] = shown_.salt;
  header.salt[1] = static_cast<uint32_t>(view.epoch);
  index_.show(header);
  index_.set_backfill(private_number(view.backfill));
  shown_.view = view;
  shown_.last_frame = header.max_frame;
  shown_.cached_pages.clear();
  shown_.cached_uncommitted = 0;
  shown_.must_rebuild = false;
  shown_.drops_cache = false;
  shown_.has_own_frames = false;
  return true;
}

// Lets SQLite read `view`, which its wal-index shows already. A checkpoint may have moved frames to the file
// since.
void Connection::grant_read(const DatabaseView& view) {
  index_.set_backfill(private_number(view.backfill));
  shown_.view = view;
  shown_.last_frame = private_number(view.mark.sequence);
  shown_.cached_uncommitted = 0;
  shown_.has_moved = false;
}

// Waits after a restart until this node knows that all it had acknowledged is committed [A2]. If no leader is
// found in time, SQLite reads what there is, and a line in SQLite's error log says so.
void Connection::wait_caught_up() {
  if (is_second_attempt() || !access_.state->wait_timed_out()) return;
  base::queue_log(
      "no leader was found yet after the start of this node: what is read may be older than what it knew before");
}

// Carries out `read=linearizable`: waits until this node has applied everything that was committed anywhere.
// Once for each transaction: a second attempt needs no other read barrier, and a statement that is about to
// write learns at COMMIT whether this node leads.
int Connection::wait_newest() {
  if (!options_.linearizable || is_second_attempt() || is_about_to_write()) return SQLITE_OK;
  Status status = access_.node->read_barrier(deadline());
  if (status) return SQLITE_OK;
  // After SQLITE_BUSY the busy handler would repeat the whole wait again and again.
  return handle_.fail(kReadUnconfirmed, "read=linearizable: " + status.message());
}

// True if a write would be possible. On a new leader that takes a moment (Precedence).
bool Connection::expects_to_write() {
  return access_.node->is_writable(may_lease_) || (access_.node->leads_here() && become_writable());
}

// Decides for a transaction that reads first whether it stands in line before it reads.
void Connection::predict_write() {
  BlockingWriteLock& write_lock = access_.write->write_lock();
  WritePredictor& predictor = access_.state->write_predictor();
  const bool is_repeated = write_lock.state(this) == LockState::kSkipped;
  lock_.fingerprint = WritePredictor::fingerprint(sqlite3_sql(next_running(handle())));
  lock_.writes_later = predictor.writes_later(lock_.fingerprint) && expects_to_write();
  lock_.did_without =
      !is_repeated && !write_lock.is_holder(this) && !predictor.wants_lock(lock_.fingerprint, timings());
  const bool gets_lock = lock_.writes_later && !lock_.did_without;
  if (gets_lock && !write_lock.is_holder(this)) write_lock.requeue(this);
  // Pages that SQLite has cached in earlier transactions count as read by this one, and would cause needless
  // conflicts [P8]. They stay for a kind that has never written, and for one that gets the turn first.
  shown_.drops_cache |= predictor.is_first(lock_.fingerprint) || is_repeated ||
                        (predictor.has_written(lock_.fingerprint) && !gets_lock);
}

// Takes the write turn before the snapshot, for two kinds of transactions [V-B4, B1]:
//
// - A statement that writes, on a connection that was passed over in line. Its busy handler sleeps by itself
//   instead of in xSleep, so the turn always goes by before SQLite tries again.
// - A BEGIN whose first statement reads, if others that began alike wrote in the end (WritePredictor), or if
//   the connection's last transaction was refused its write. Once it has the turn, nobody changes what it
//   reads.
//
// A second attempt does not wait again.
void Connection::lock_before_snapshot() {
  if (handle() == nullptr || is_second_attempt()) return;
  const bool explicit_transaction = handle_.has_explicit_transaction();
  if ((!lock_.was_refused && !explicit_transaction) || handle_.transaction_is_open()) return;
  BlockingWriteLock& write_lock = access_.write->write_lock();
  const bool writes_at_once = handle_.writing_statement() != nullptr;
  if (!explicit_transaction && !writes_at_once) return;
  const bool is_deferred = explicit_transaction && !writes_at_once;
  if (is_deferred) predict_write();
  if (write_lock.state(this) == LockState::kSkipped) {
    bool has_lock = is_deferred ? wait_for_lock() : try_reserve_lock();
    if (has_lock && access_.node->is_writable(may_lease_)) {
      has_lock =
          wait_for_grant(steady_clock::now() + (is_deferred ? timings().long_hold : Clock::duration::zero()))
              .is_ok();
      if (!has_lock && is_deferred) access_.write->release(this);
    }
    lock_.reserved_until_end = has_lock && explicit_transaction;
  }
  lock_.reads_since = steady_clock::now();
}

// Returns the other connections of this handle that have the write turns of their databases.
std::vector<Connection*> Connection::others_with_lock() const {
  std::vector<Connection*> siblings = ConnectionRegistry::of(handle());
  std::erase_if(siblings, [this](Connection* sibling) {
    return sibling == this || !sibling->access_.write->write_lock().is_holder(sibling);
  });
  return siblings;
}

// True if the statement that was refused the write turn runs again, and its connection has the turn by now.
bool Connection::is_about_to_write() const {
  if (!lock_.was_refused || lock_.refused_statement == nullptr ||
      !access_.write->write_lock().is_holder(this))
    return false;
  return handle_.writing_statement() == lock_.refused_statement;
}

// Chooses the state that SQLite is shown:
//
// - the tip, for a statement that was refused WRITE before, and whose connection has the write turn by now. A
//   SELECT between two attempts of such a statement does not get it [A10];
// - the tip, but each page only when it is committed, for a transaction that reads first and has the turn
//   [B1];
// - the newest commit for all others.
DatabaseView Connection::take_view() {
  BlockingWriteLock& write_lock = access_.write->write_lock();
  deferred_ = {};
  if (is_about_to_write()) return access_.state->begin_write(steady_clock::now() + timings().commit_step);
  if (lock_.reserved_until_end) {
    const Deadline end = steady_clock::now() + timings().commit_wait;
    while (write_lock.renew(this, deferred_reservation()) && steady_clock::now() < end) {
      const auto ahead = access_.state->begin_read_ahead(steady_clock::now() + timings().commit_step);
      if (!ahead) continue;
      deferred_.only_committed = true;
      return *ahead;
    }
  } else if (lock_.was_refused && lock_.refused_statement == nullptr && write_lock.is_holder(this)) {
    // This connection has the turn, but nobody knows whether this statement will write. If the proposals are
    // committed soon, the newest commit is the tip, and a write can follow.
    access_.state->wait_drained(steady_clock::now() + timings().commit_step);
  } else if (lock_.was_refused && write_lock.state(this) == LockState::kIdle) {
    lock_.was_refused = false;
  }
  return access_.state->begin_read();
}

// Waits until the state that this transaction has read is committed. The transaction changed nothing, or a
// statement failed because of what it had read: the application acts on such an answer, which cannot be taken
// back [B15, V-A4].
void Connection::wait_for_base() {
  if (shown_.view.mark.is_proposed() && !deferred_.only_committed) access_.state->wait_committed(deadline());
}

// Grants a read lock without the database's mutex, which most reads need not take. False, and nothing is
// granted: the wal-index does not show the newest commit, or this connection may have a ticket or a
// reservation for the write turn.
bool Connection::show_same() {
  const bool has_other_header =
      shown_.must_rebuild || shown_.drops_cache || shown_.has_own_frames || shown_.cached_uncommitted != 0;
  if (has_other_header || lock_.was_refused || lock_.reserved_until_end ||
      !access_.state->begin_same_read(shown_.view))
    return false;
  deferred_ = {};
  shown_.has_moved = false;
  return true;
}

int Connection::lock_read() {
  int rc = SQLITE_NOMEM;
  try {
    rc = move_snapshot();
  } catch (const std::bad_alloc&) {
  }
  if (rc == SQLITE_OK) return rc;
  // SQLite does not release a lock that was refused.
  read_held_ = false;
  shown_.has_moved = false;
  end_snapshot();
  return rc;
}

// Moves to the node that this process runs by now, or is a guest of. The databases of one transaction stay
// together, unless their node shows an outdated state.
void Connection::follow_node() {
  if (is_second_attempt()) return;
  for (const Connection* sibling : ConnectionRegistry::of(handle())) {
    if (sibling != this && sibling->access_.node == access_.node && sibling->read_held_ &&
        !access_.node->is_retired())
      return;
  }
  NodeAccess* newest = access_.node->successor();
  while (newest->successor() != nullptr) newest = newest->successor();
  Result<DatabaseAccess> access = newest->access(name(), options_.timeout_ms);
  if (!access) return;
  access_.write->release(this);
  access_ = std::move(*access);
  lock_ = {};
  shown_.must_rebuild = true;  // the same epoch and sequence may be another state there [G9]
}

// Grants a read lock on the newest state that SQLite may see. If the wal-index header has to change for that,
// SQLite notices it (wal.c, walTryBeginRead): it releases the lock, reads the header, drops its page cache
// and asks again. That is the second attempt.
int Connection::move_snapshot() {
  // walRestartLog takes another read lock while SQLite holds WRITE: the snapshot stays [V-D8].
  if (write_.phase == WritePhase::kOpen || checkpoint_.is_locked) {
    read_held_ = true;
    return SQLITE_OK;
  }
  if (write_.phase != WritePhase::kNone) abandon();
  pass_on_log_lines();  // messages of the node's threads, for sqlite3_log
  write_ = {};
  shown_.is_lost = false;
  if (access_.node->successor() != nullptr) follow_node();
  if (access_.node->is_retired()) {
    return handle_.fail(kSnapshotLost, "this process has given the node of " + access_.node->directory() +
                                           " to another one, and cannot use it there yet: read again");
  }
  lock_.was_wanted = false;
  checkpoint_.follows_commit = false;
  if (int rc = look_without_state(); rc != SQLITE_OK) return rc;
  access_.node->app_threads().called();
  wait_caught_up();
  if (int rc = wait_newest(); rc != SQLITE_OK) return rc;
  if (Status served = access_.state->availability(); !served)
    return handle_.fail(kSnapshotLost, served.message());
  lock_before_snapshot();
  read_held_ = true;
  if (show_same()) return SQLITE_OK;
  if (is_second_attempt()) {
    // The second attempt gets the state that the first one has put into the header, even if there is a newer
    // one by now. Otherwise steady commits would make SQLite begin again until it gives up with
    // SQLITE_PROTOCOL [V-B5].
    if (std::optional<DatabaseView> again = access_.state->begin_read_again(shown_.view)) {
      grant_read(*again);
      return SQLITE_OK;
    }
  }
  while (true) {
    DatabaseView view = take_view();
    // A connection that sees only its own commits needs no new header for them, but frame numbers must begin
    // again.
    if (shows(view) && !is_renumbering_due(view)) {
      grant_read(view);
      return SQLITE_OK;
    }
    shown_.has_moved = show(view);
    if (shown_.has_moved) return SQLITE_OK;
    if (Status served = access_.state->availability(); !served)
      return handle_.fail(kSnapshotLost, served.message());
  }
}

// Ends the snapshot. If the transaction is still sealed, COMMIT_PHASETWO never came: SQLite has rolled it
// back.
int Connection::unlock_read() {
  if (!read_held_ || write_.phase == WritePhase::kOpen) return SQLITE_OK;
  read_held_ = false;
  if (write_.phase == WritePhase::kSealed) abandon();
  write_.grant.lease.reset();
  if (std::exchange(write_.is_early, false)) {
    // Committed in phase one, and then a plain file failed: SQLite has rolled back what it could [V-A3].
    report_error(handle(), SQLITE_WARNING,
                 "COMMIT failed for a plain file that took part in the transaction; in " +
                     access_.write->name() + " the transaction is committed");
  }
  if ((lock_.reserved_until_end || lock_.writes_later) && !handle_.has_explicit_transaction()) {
    // The transaction is over and has written nothing, whether it had the turn or not.
    lock_.reserved_until_end = false;
    lock_.writes_later = false;
    access_.state->write_predictor().only_read(lock_.fingerprint);
    access_.write->release(this);
  }
  // After a changed header, SQLite releases the lock without having read anything.
  if (!shown_.has_moved) note_schema_was_read();
  if (!shown_.has_moved && !lock_.was_wanted) wait_for_base();
  end_snapshot();
  return SQLITE_OK;
}

void Connection::end_snapshot() {
  access_.state->end_read(shown_.view, shown_.has_moved);
}

}  // namespace dqlite::vfs
