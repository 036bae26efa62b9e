// The write turn, what SQLite writes to the WAL, and its checkpoints.

#include <algorithm>
#include <cstring>
#include <new>
#include <utility>

#include "codec/big_endian.h"
#include "codec/page.h"
#include "vfs/access/lease.h"
#include "vfs/sqlite/connection.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::vfs {
// --- the write turn ---

int Connection::lock_write() {
  try {
    return acquire_write();
  } catch (const std::exception&) {  // no memory, or no thread
    lock_.release();
    return SQLITE_NOMEM;
  }
}

// Answers the WRITE lock. Grants it if this connection gets the write lock and SQLite sees the tip.
int Connection::acquire_write() {
  // Under the checkpoint lock SQLite takes WRITE in every mode but PASSIVE, so this is no automatic
  // checkpoint. SQLITE_BUSY would call the busy handler, which has waited already.
  if (checkpoint_.is_locked) return checkpoint_now() == SQLITE_OK ? SQLITE_OK : SQLITE_BUSY_TIMEOUT;
  if (write_.is_open()) return SQLITE_OK;
  access_.node->app_threads().called();
  write_.drop_lease();
  if (Status writable = lock_.begin_request(); !writable) return lock_.refuse(writable);
  const bool has_read = handle_.transaction_is_open();
  LockClient::Attempt attempt = has_read ? lock_.acquire_after_reading() : lock_.try_acquire();
  if (!attempt.grant && attempt.grant.status().code() != Code::kTimeout)
    return lock_.refuse(attempt.grant.status());
  if (has_read) return write_after_reading(attempt);
  if (!attempt.grant || !view_.is_valid() || schema_.shows_placeholder() || !view_.is_tip())
    return lock_.refuse_statement(attempt);
  return write_.begin(std::move(*attempt.grant), std::nullopt);
}

// --- the WAL file ---

// Reads a frame, or a part of it. The snapshot has the frames up to its last one, and the transaction has the others.
int Connection::wal_read(void* out, int amount, sqlite3_int64 offset) {
  const std::span<uint8_t> bytes(static_cast<uint8_t*>(out), static_cast<size_t>(amount));
  std::memset(out, 0, bytes.size());
  if (offset < static_cast<sqlite3_int64>(kWalHeaderBytes)) return SQLITE_OK;
  const WalPosition at(offset, page_size());
  // To compute checksums anew, SQLite first reads the checksum of the frame before the transaction's first
  // (wal.c, walRewriteChecksums). That frame may be gone. SQLite gets zeros, since nobody checks the result
  // [V-D3].
  if (at.within < kFrameHeaderBytes && bytes.size() < at.page_size) return SQLITE_OK;
  if (view_.is_lost()) return view_.fail_lost_frame();
  write_.touch_lease();
  if (at.frame > view_.last_frame()) return write_.read(at, bytes);
  if (view_.must_wait_for(at.frame))
    lock_.exclude_from_think_time(view_.wait_for_frame(at.frame, [this] { lock_.renew(); }));  // [P5]
  return view_.read_wal(at, bytes);
}

// Keeps what SQLite writes to the WAL. A new frame comes as two writes, its header and its page (wal.c,
// walWriteOneFrame). A page that changes again within the transaction is written over its frame, without a
// header. Before it commits, SQLite may also write headers again, with new checksums (walRewriteChecksums).
int Connection::wal_write(const void* data, int amount, sqlite3_int64 offset) {
  const ByteView bytes(static_cast<const uint8_t*>(data), static_cast<size_t>(amount));
  write_.touch_lease();
  if (offset == 0 && bytes.size() == kWalHeaderBytes) {
    // SQLite writes the WAL header before the first frame of an empty database (walformat.html, 1.2).
    first_page_size_ = codec::get_big_endian(bytes.data() + 8);
    return SQLITE_OK;
  }
  int rc = SQLITE_OK;
  try {
    bool is_complete = false;
    rc = write_.write({offset, page_size()}, bytes, is_complete);
    if (is_complete) rc = commit_phase_one();
  } catch (const std::bad_alloc&) {
    rc = SQLITE_IOERR_NOMEM;
  }
  if (rc == SQLITE_OK) return rc;
  // In a COMMIT, SQLite now rolls back all databases of the transaction, also those that are sealed [V-A6].
  for (Connection* sibling : ConnectionRegistry::of(handle())) sibling->write_.unseal();
  return rc;
}

// --- PRAGMA wal_checkpoint and sqlite3_wal_checkpoint_v2 ---

// Answers the CHECKPOINT lock: the cluster does the checkpoint here, so that SQLite then finds nothing to
// copy.
int Connection::lock_checkpoint() {
  if (!write_.is_idle()) return SQLITE_BUSY;
  // SQLite's automatic checkpoint, right after a COMMIT, is answered without work. The cluster has its own
  // rule, and SQLite would ask after every COMMIT, since frame numbers hardly ever begin again here [V-D1].
  checkpoint_.is_done = false;
  if (!checkpoint_.follows_commit || runs_statement(handle(), {"PRAGMA"})) {
    if (int rc = checkpoint_now(); rc != SQLITE_OK) return rc;
  }
  checkpoint_.is_locked = true;
  view_.begin_checkpoint();
  return SQLITE_OK;
}

// Asks the cluster for a checkpoint and waits for it, once for each request of SQLite.
int Connection::checkpoint_now() {
  if (checkpoint_.is_done) return SQLITE_OK;
  LockClient::expect_nothing();
  const Status done = access_.node->checkpoint(deadline(), [this] { return handle_.call_busy_handler(); });
  if (!done) return handle_.fail(SQLITE_BUSY, done.message());
  checkpoint_.is_done = true;
  return SQLITE_OK;
}

int Connection::unlock_checkpoint() {
  if (std::exchange(checkpoint_.is_locked, false)) view_.end_checkpoint();
  return SQLITE_OK;
}

}  // namespace dqlite::vfs
