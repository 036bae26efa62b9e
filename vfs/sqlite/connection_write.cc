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

void Connection::touch_lease() const {
  if (write_.grant.lease != nullptr) write_.grant.lease->touch();
}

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
  if (write_.phase == WritePhase::kOpen) return SQLITE_OK;
  access_.node->app_threads().called();
  write_.grant.lease.reset();
  if (Status writable = lock_.begin_request(); !writable) return lock_.refuse(writable);
  const bool has_read = handle_.transaction_is_open();
  LockClient::Attempt attempt = has_read ? lock_.acquire_after_reading() : lock_.try_acquire();
  if (!attempt.grant && attempt.grant.status().code() != Code::kTimeout)
    return lock_.refuse(attempt.grant.status());
  if (has_read) return write_after_reading(attempt);
  if (!attempt.grant || !view_.is_valid() || schema_.shows_placeholder() || !view_.is_tip())
    return lock_.refuse_statement(attempt);
  begin_writing(std::move(*attempt.grant));
  return SQLITE_OK;
}

void Connection::begin_writing(WriteGrant grant) {
  lock_.begin_write(grant);
  write_ = {.phase = WritePhase::kOpen, .grant = std::move(grant), .was_locked = true};
  pending_.clear();
  view_.begin_write();
}

// True if SQLite has decided to commit. It shows that by moving mxFrame in the header past the frames of the
// transaction (wal.c, walIndexWriteHdr) [V-A5].
bool Connection::is_sealed() const {
  if (write_.phase != WritePhase::kOpen && write_.phase != WritePhase::kSealed) return false;
  return view_.sealed_frames() != 0;
}

// Called after SQLite has committed or rolled back. A sealed transaction keeps the write turn until
// COMMIT_PHASETWO, which is SQLite's next call.
int Connection::unlock_write() {
  if (write_.phase == WritePhase::kCommitted) {
    write_.phase = WritePhase::kNone;
  } else if (write_.phase == WritePhase::kOpen && is_sealed()) {
    if (write_.is_early) {
      committed(write_.early_mark);
      write_.phase = WritePhase::kNone;
    } else {
      write_.phase = WritePhase::kSealed;
    }
  } else if (write_.phase == WritePhase::kOpen) {
    abandon();
  }
  return SQLITE_OK;
}

// Undoes SQLite's change of the header, for a commit that fails while SQLite still holds WRITE. SQLite's
// rollback then drops the pages of all frames after mxFrame from its cache (wal.c, sqlite3WalUndo).
void Connection::take_back() {
  if (write_.phase != WritePhase::kOpen || !is_sealed()) return;
  view_.unseal();
}

// Ends a transaction that was not proposed, and passes the write turn on.
void Connection::abandon() {
  if (!pending_.empty() || write_.proposed_frames != 0 || write_.is_early) view_.discard_own_frames();
  pending_.clear();
  write_.proposed_frames = 0;
  write_.is_early = false;
  write_.phase = WritePhase::kNone;
  if (write_.has_conflict) {
    lock_.queue_next_transaction();
  } else {
    lock_.release();
  }
  view_.wait_until_committed();
  // A borrowed turn is kept for a moment: if this is a COMMIT without changes, it is confirmed under it.
  if (write_.grant.lease != nullptr) write_.grant.lease->finish();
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
  touch_lease();
  if (at.frame > view_.last_frame()) return read_own_frame(at, bytes);
  if (view_.must_wait_for(at.frame))
    lock_.exclude_from_think_time(view_.wait_for_frame(at.frame, [this] { lock_.renew(); }));  // [P5]
  return view_.read_wal(at, bytes);
}

int Connection::read_own_frame(const WalPosition& at, std::span<uint8_t> out) {
  const size_t slot = at.frame - view_.last_frame() - 1;
  if (slot >= pending_.size()) return view_.fail_lost_frame();
  return view_.copy_frame(pending_[slot], slot + 1 == pending_.size() ? write_.sealed_page_count : 0, at,
                          out);
}

void Connection::committed(const CommitMark& mark) {
  const size_t frames = std::exchange(write_.proposed_frames, 0) + pending_.size();
  committed_index_ = mark.index;
  pending_.clear();
  view_.committed(mark, frames, write_.tip.has_value());
}

// Keeps what SQLite writes to the WAL. A new frame comes as two writes, its header and its page (wal.c,
// walWriteOneFrame). A page that changes again within the transaction is written over its frame, without a
// header. Before it commits, SQLite may also write headers again, with new checksums (walRewriteChecksums).
int Connection::wal_write(const void* data, int amount, sqlite3_int64 offset) {
  touch_lease();
  int rc = SQLITE_IOERR_NOMEM;
  try {
    rc = write_to_wal(data, amount, offset);
  } catch (const std::bad_alloc&) {
  }
  if (rc == SQLITE_OK) return rc;
  // In a COMMIT, SQLite now rolls back all databases of the transaction, also those that are sealed [V-A6].
  for (Connection* sibling : ConnectionRegistry::of(handle())) sibling->take_back();
  return rc;
}

int Connection::write_to_wal(const void* data, int amount, sqlite3_int64 offset) {
  const auto* bytes = static_cast<const uint8_t*>(data);
  auto size = static_cast<size_t>(amount);
  if (offset == 0 && size == kWalHeaderBytes) {
    // The WAL header. SQLite writes it before the first frame of an empty database. It has the page size
    // (walformat.html, 1.2).
    pending_page_size_ = codec::get_big_endian(bytes + 8);
    return SQLITE_OK;
  }
  uint32_t page = page_size();
  auto position = static_cast<uint64_t>(offset) - kWalHeaderBytes;
  auto number = static_cast<uint32_t>(position / (page + kFrameHeaderBytes) + 1);
  size_t within = position % (page + kFrameHeaderBytes);
  if (write_.phase != WritePhase::kOpen || number <= view_.last_frame()) {
    return handle_.fail(SQLITE_IOERR_WRITE, "a write to the WAL outside a write transaction");
  }
  size_t slot = number - view_.last_frame() - 1;
  if (within == 0 && size == kFrameHeaderBytes) {
    // Only the next write tells whether this is a new frame, whose page follows, or a header with new
    // checksums.
    write_.open_header = {number, codec::get_big_endian(bytes), codec::get_big_endian(bytes + 4)};
    return SQLITE_OK;
  }
  if (within != kFrameHeaderBytes || size != page || slot > pending_.size()) {
    return handle_.fail(SQLITE_IOERR_WRITE,
                        "a write to the WAL that no known SQLite makes: " + std::to_string(size) +
                            " bytes at " + std::to_string(within) + " of frame " + std::to_string(number));
  }
  Bytes image(bytes, bytes + size);
  const bool is_again = write_.open_header.number != number;
  if (is_again && slot == pending_.size())
    return handle_.fail(SQLITE_IOERR_WRITE, "page data without a frame header");
  const uint32_t page_number = is_again ? pending_[slot].number : write_.open_header.page_number;
  view_.note_written(page_number);
  if (page_number == 1) codec::make_canonical_page1(image);
  // The page has changed again after SQLite wrote it early, since its cache was full.
  if (is_again) return result_of_write(pending_.replace(slot, std::move(image)));
  if ((uint64_t{slot} + 1) * page > options_.max_transaction_mb << 20) {
    return handle_.fail(SQLITE_FULL,
                        "the transaction changes more than " + std::to_string(options_.max_transaction_mb) +
                            " MB of pages, which is the limit (max_transaction in the URI): split it into "
                            "smaller ones, or open the database with a higher limit");
  }
  // After ROLLBACK TO, SQLite uses frame numbers again, for other pages.
  pending_.cut(slot);
  Status status = pending_.append(page_number, std::move(image));
  write_.sealed_page_count = write_.open_header.truncate;
  write_.open_header = {};
  if (!status) return result_of_write(status);
  if (write_.sealed_page_count == 0) return SQLITE_OK;
  const int rc = validate_changes();
  return rc == SQLITE_OK ? commit_early_if_needed() : rc;
}

// Turns the outcome of keeping a frame into a result code.
int Connection::result_of_write(const Status& status) {
  if (status) return SQLITE_OK;
  return handle_.fail(status.code() == Code::kFull ? SQLITE_FULL : SQLITE_IOERR_WRITE, status.message());
}

// --- PRAGMA wal_checkpoint and sqlite3_wal_checkpoint_v2 ---

// Answers the CHECKPOINT lock: the cluster does the checkpoint here, so that SQLite then finds nothing to
// copy.
int Connection::lock_checkpoint() {
  if (write_.phase != WritePhase::kNone) return SQLITE_BUSY;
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
