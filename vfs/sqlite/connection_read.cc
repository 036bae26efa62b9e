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

// Waits after a restart until this node knows that all it had acknowledged is committed [A2]. If no leader is
// found in time, SQLite reads what there is, and a line in SQLite's error log says so.
void Connection::wait_caught_up() {
  if (view_.is_second_attempt() || !access_.state->wait_timed_out()) return;
  base::queue_log(
      "no leader was found yet after the start of this node: what is read may be older than what it knew before");
}

// Carries out `read=linearizable`: waits until this node has applied everything that was committed anywhere.
// Once for each transaction: a second attempt needs no other read barrier, and a statement that is about to
// write learns at COMMIT whether this node leads.
int Connection::wait_newest() {
  if (!options_.linearizable || view_.is_second_attempt() || lock_.is_about_to_write()) return SQLITE_OK;
  Status status = access_.node->read_barrier(deadline());
  if (status) return SQLITE_OK;
  // After SQLITE_BUSY the busy handler would repeat the whole wait again and again.
  return handle_.fail(kReadUnconfirmed, "read=linearizable: " + status.message());
}

int Connection::lock_read() {
  int rc = SQLITE_NOMEM;
  try {
    rc = move_snapshot();
  } catch (const std::bad_alloc&) {
  }
  if (rc != SQLITE_OK) view_.cancel();  // SQLite does not release a lock that was refused
  return rc;
}

// Moves to the node that this process runs by now, or is a guest of. The databases of one transaction stay
// together, unless their node shows an outdated state.
void Connection::follow_node() {
  if (view_.is_second_attempt()) return;
  for (const Connection* sibling : ConnectionRegistry::of(handle())) {
    if (sibling != this && sibling->access_.node == access_.node && sibling->view_.has_read_lock() &&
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
  view_.invalidate();  // the same epoch and sequence may be another state there [G9]
}

// Grants a read lock on the newest state that SQLite may see. If the wal-index header has to change for that,
// SQLite notices it (wal.c, walTryBeginRead): it releases the lock, reads the header, drops its page cache
// and asks again. That is the second attempt.
int Connection::move_snapshot() {
  // walRestartLog takes another read lock while SQLite holds WRITE: the snapshot stays [V-D8].
  if (write_.is_open() || checkpoint_.is_locked) {
    view_.set_read_lock(true);
    return SQLITE_OK;
  }
  write_.lock_read();
  pass_on_log_lines();  // messages of the node's threads, for sqlite3_log
  if (access_.node->successor() != nullptr) follow_node();
  if (access_.node->is_retired()) {
    return handle_.fail(kSnapshotLost, "this process has given the node of " + access_.node->directory() +
                                           " to another one, and cannot use it there yet: read again");
  }
  lock_.begin_snapshot();
  checkpoint_.follows_commit = false;
  if (int rc = view_.is_second_attempt() ? SQLITE_OK : schema_.lock_read(); rc != SQLITE_OK) return rc;
  access_.node->app_threads().called();
  wait_caught_up();
  if (int rc = wait_newest(); rc != SQLITE_OK) return rc;
  if (Status served = access_.state->availability(); !served)
    return handle_.fail(kSnapshotLost, served.message());
  if (!view_.is_second_attempt() && lock_.lock_before_snapshot()) view_.drop_cache();
  view_.set_read_lock(true);
  upgrade_.begin_snapshot();
  if ((!lock_.may_want_lock() && view_.begin_same()) || view_.begin_again()) return SQLITE_OK;
  while (true) {
    const LockClient::Snapshot next = lock_.open_snapshot();
    if (view_.begin(next.view, next.only_committed)) return SQLITE_OK;
    if (Status served = access_.state->availability(); !served)
      return handle_.fail(kSnapshotLost, served.message());
  }
}

// Ends the snapshot. If the transaction is still sealed, COMMIT_PHASETWO never came: SQLite has rolled it
// back.
int Connection::unlock_read() {
  if (!view_.has_read_lock() || write_.is_open()) return SQLITE_OK;
  view_.set_read_lock(false);
  write_.unlock_read();
  lock_.end_snapshot();
  // After a changed header, SQLite releases the lock without having read anything.
  if (!view_.header_has_changed()) schema_.unlock_read();
  if (!view_.header_has_changed() && !lock_.has_requested_write()) view_.wait_until_committed();
  view_.end();
  return SQLITE_OK;
}

}  // namespace dqlite::vfs
