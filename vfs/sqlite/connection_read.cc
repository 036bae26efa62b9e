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
  if (!options_.linearizable || is_second_attempt() || lock_.is_about_to_write()) return SQLITE_OK;
  Status status = access_.node->read_barrier(deadline());
  if (status) return SQLITE_OK;
  // After SQLITE_BUSY the busy handler would repeat the whole wait again and again.
  return handle_.fail(kReadUnconfirmed, "read=linearizable: " + status.message());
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
  if (has_other_header || lock_.may_want_lock() || !access_.state->begin_same_read(shown_.view)) return false;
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
  lock_.release();
  access_ = std::move(*access);
  lock_.reset();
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
  lock_.begin_snapshot();
  checkpoint_.follows_commit = false;
  if (int rc = look_without_state(); rc != SQLITE_OK) return rc;
  access_.node->app_threads().called();
  wait_caught_up();
  if (int rc = wait_newest(); rc != SQLITE_OK) return rc;
  if (Status served = access_.state->availability(); !served)
    return handle_.fail(kSnapshotLost, served.message());
  if (!is_second_attempt() && lock_.lock_before_snapshot()) shown_.drops_cache = true;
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
    const auto [view, only_committed] = lock_.open_snapshot();
    deferred_ = {.only_committed = only_committed};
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
  lock_.end_snapshot();
  // After a changed header, SQLite releases the lock without having read anything.
  if (!shown_.has_moved) note_schema_was_read();
  if (!shown_.has_moved && !lock_.has_requested_write()) wait_for_base();
  end_snapshot();
  return SQLITE_OK;
}

void Connection::end_snapshot() {
  access_.state->end_read(shown_.view, shown_.has_moved);
}

}  // namespace dqlite::vfs
