#include "vfs/sqlite/pending_write.h"

#include <algorithm>
#include <exception>
#include <memory>
#include <utility>

#include "codec/base/threads/mutex.h"
#include "codec/big_endian.h"
#include "codec/page.h"
#include "vfs/access/lease.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::vfs {
namespace {

// Cache hits cover statements that are finalized by now. Instructions cover a statement that steps within one page.
uint32_t sum_of_counters(sqlite3* handle) {
  int hits = 0;
  int unused = 0;
  sqlite3_db_status(handle, SQLITE_DBSTATUS_CACHE_HIT, &hits, &unused, 0);
  auto sum = static_cast<uint32_t>(hits);
  for (sqlite3_stmt* each = sqlite3_next_stmt(handle, nullptr); each != nullptr;
       each = sqlite3_next_stmt(handle, each)) {
    sum += static_cast<uint32_t>(sqlite3_stmt_status(each, SQLITE_STMTSTATUS_VM_STEP, 0));
  }
  return sum;
}

}  // namespace

// If SQLite was built without mutexes, sqlite3_db_mutex returns an invalid address.
ActivityProbe::ActivityProbe(sqlite3* handle)
    : handle_(handle), mutex_(handle == nullptr || lacks_mutexes() ? nullptr : sqlite3_db_mutex(handle)) {}

bool ActivityProbe::was_active() {
  if (handle_ == nullptr) return false;
  // This call only reads a number from the handle, so it is harmless without the mutex. A torn value counts as activity.
  if (is_blind()) {
    const auto changes = static_cast<uint32_t>(sqlite3_total_changes(handle_));
    return std::exchange(count_, changes) != changes;
  }

  // A forked child must not inherit the handle's mutex from a thread that it does not have.
  const MutexLock no_fork(ConnectionRegistry::fork_mutex());
  if (sqlite3_mutex_try(mutex_) != SQLITE_OK) return true;
  const uint32_t count = sum_of_counters(handle_);
  sqlite3_mutex_leave(mutex_);
  return std::exchange(count_, count) != count;
}

// Makes a change that the table in the header has, or fails the node and returns false.
bool PendingWrite::change_phase(Phase to) {
  const bool is_valid_phase_change = to == Phase::kNone   ? !is_idle()
                                     : to == Phase::kOpen ? !holds_write()
                                                          : is_open();
  if (!DQLITE_CHECK(access_.node->checks(), is_valid_phase_change)) return false;
  if (is_open()) unwatch();
  phase_ = to;
  if (to == Phase::kOpen || to == Phase::kNone) writer_ = to == Phase::kOpen ? handle_.get() : nullptr;
  return true;
}

void PendingWrite::watch() {
  Lease* lease = transaction_.grant.lease.get();
  if (lease == nullptr) return;
  probe_ = ActivityProbe(handle_.get());
  lease->set_idle_timeout(static_cast<uint32_t>(settings_.idle_ms(!probe_.is_blind()).value_or(0)));
  lease->watch([this] { return probe_.was_active(); });
}

// Called before the handle can be closed, and before the lease can pass to another transaction.
void PendingWrite::unwatch() {
  if (transaction_.grant.lease != nullptr) transaction_.grant.lease->watch({});
}

// --- SQLite's calls ---

void PendingWrite::lock_read() {
  if (!is_idle()) abandon();
  transaction_ = {};
}

int PendingWrite::begin(WriteGrant grant, std::optional<DatabaseView> tip) {
  lock_.begin_write(grant);
  if (!change_phase(Phase::kOpen)) return lock_.refuse(access_.node->checks().failure());
  transaction_ = {.grant = std::move(grant), .tip = std::move(tip), .was_locked = true};
  watch();
  frames_.clear();
  view_.begin_write();

  // The statement of sqlite3_blob_open is the newest. A write to a cached page would not call the VFS, and so could not fail.
  sqlite3* handle = handle_.get();
  transaction_.is_for_blob = handle != nullptr && !handle_.has_explicit_transaction() &&
                             is_writable_blob(sqlite3_next_stmt(handle, nullptr));
  if (transaction_.is_for_blob) sqlite3_db_release_memory(handle);
  return SQLITE_OK;
}

bool PendingWrite::has_lost_lock() const {
  const std::shared_ptr<Lease>& lease = transaction_.grant.lease;
  if (lease == nullptr) return !access_.write->write_lock().is_holder(&lock_);
  if (lease->grant().lease == 0) return true;

  // A guest is not told when its host loses the lock, but it sees the commits of the next writer. A proposal that this
  // transaction builds on may have been replaced by its own log entry, which has the same content.
  return !view_.is_tip() && !is_same_content(view_.snapshot().mark, access_.state->committed().mark);
}

// SQLite writes frames in three ways (wal.c, walFrames):
//
//   a header and a page   a new frame. After ROLLBACK TO, it replaces the frame with its number and all later frames
//   a page alone          new content for a frame of this transaction
//   a header alone        a new checksum, after the commit frame
//
// Up to SQLite 3.54 the header of a new frame comes first, and since 3.55 the page. The writes "page, header, page" to one
// frame have a different meaning in each order. The first write of a transaction always begins a new frame, so it
// determines the order for that transaction.
int PendingWrite::write(const WalPosition& at, ByteView data, bool& is_complete) {
  if (!is_open() || at.frame <= view_.last_frame())
    return refuse_write("a frame outside a write transaction");

  const size_t slot = at.frame - view_.last_frame() - 1;
  const bool is_header = at.within == 0 && data.size() == kFrameHeaderBytes;
  const bool is_page = at.within == kFrameHeaderBytes && data.size() == at.page_size;
  if (!(is_header || is_page) || slot > frames_.size()) {
    return refuse_write(formatted("{} bytes at offset {} of frame {}", data.size(), at.within, at.frame));
  }

  const bool is_first_write = frames_.empty() && !transaction_.held_header && !transaction_.held_page;
  if (is_first_write) transaction_.is_page_first = is_page;

  if (is_page) return write_page({slot, Bytes(data.begin(), data.end())}, is_complete);
  return write_header({slot, codec::get_big_endian(data.data()), codec::get_big_endian(data.data() + 4)},
                      is_complete);
}

int PendingWrite::write_header(const FrameHeader& header, bool& is_complete) {
  if (transaction_.is_page_first) {
    std::optional<FramePage> page = std::exchange(transaction_.held_page, std::nullopt);
    if (page && page->slot == header.slot) return append_frame(header, std::move(page->image), is_complete);
    if (!page && is_checksum_rewrite(header)) return SQLITE_OK;
  } else {
    const std::optional<FrameHeader> previous = std::exchange(transaction_.held_header, header);
    if (!previous || is_checksum_rewrite(*previous)) return SQLITE_OK;
  }
  return refuse_write("a frame header without its page");
}

int PendingWrite::write_page(FramePage page, bool& is_complete) {
  if (transaction_.is_page_first) {
    std::optional<FramePage> previous = std::exchange(transaction_.held_page, std::move(page));
    if (!previous) return SQLITE_OK;
    return overwrite_frame(std::move(*previous));
  }

  const std::optional<FrameHeader> header = std::exchange(transaction_.held_header, std::nullopt);
  if (!header) return overwrite_frame(std::move(page));
  if (header->slot != page.slot) return refuse_write("a frame header without its page");
  return append_frame(*header, std::move(page.image), is_complete);
}

int PendingWrite::append_frame(const FrameHeader& header, Bytes image, bool& is_complete) {
  if (const int rc = prepare_page(header.page_number, image); rc != SQLITE_OK) return rc;
  if ((uint64_t{header.slot} + 1) * image.size() > settings_.options().max_transaction_mb << 20) {
    transaction_.is_too_large = true;
    return handle_.fail(SQLITE_FULL,
                        "transaction too large: it changes more than " +
                            std::to_string(settings_.options().max_transaction_mb) +
                            " MB of pages, the limit set by max_transaction; raise it in the URI, or set "
                            "DQLITE_MAX_TRANSACTION; for remote clients, set that variable on every voter");
  }

  frames_.cut(header.slot);
  const Status status = frames_.append(header.page_number, std::move(image));
  transaction_.page_count = header.page_count;
  is_complete = status.is_ok() && header.page_count != 0;
  return result_of_write(status);
}

int PendingWrite::overwrite_frame(FramePage page) {
  if (page.slot >= frames_.size()) return refuse_write("a page without its frame header");
  if (const int rc = prepare_page(frames_[page.slot].number, page.image); rc != SQLITE_OK) return rc;
  return result_of_write(frames_.replace(page.slot, std::move(page.image)));
}

// Notes that SQLite's cache has the page, and gives page 1 the form in which it is replicated.
int PendingWrite::prepare_page(uint32_t page_number, Bytes& image) {
  view_.note_written(page_number);
  if (page_number != 1) return SQLITE_OK;

  if (const Status plain = check_plain(image); !plain.is_ok()) {
    // The message is kept for the whole process, because SQLCipher may run no further statement on this connection.
    report_error(nullptr, SQLITE_IOERR_WRITE, plain.message());
    return SQLITE_IOERR_WRITE;
  }
  codec::make_canonical_page1(image);
  return SQLITE_OK;
}

bool PendingWrite::is_checksum_rewrite(const FrameHeader& header) const {
  return transaction_.page_count != 0 && header.slot < frames_.size() &&
         frames_[header.slot].number == header.page_number;
}

int PendingWrite::refuse_write(const std::string& pattern) {
  return handle_.fail(SQLITE_IOERR_WRITE,
                      "unexpected WAL write: " + unsupported_wal_access("wrote " + pattern));
}

// The node writes into the header of page 1, after which an encrypted page could not be decrypted.
Status PendingWrite::check_plain(ByteView page1) const {
  const bool is_first_commit = view_.snapshot().mark.page_count == 0;
  if (codec::has_plain_header(page1) && !(is_first_commit && codec::has_cipher_trailer(page1)))
    return Status::ok();
  return {Code::kRefused,
          "cannot write " + access_.write->name() +
              ": page 1 is encrypted or has no SQLite header, and encrypted databases cannot be replicated; "
              "remove PRAGMA key, and encrypt the file system instead"};
}

int PendingWrite::result_of_write(const Status& status) {
  if (status) return SQLITE_OK;
  return handle_.fail(status.code() == Code::kFull ? SQLITE_FULL : SQLITE_IOERR_WRITE, status.message());
}

int PendingWrite::read(const WalPosition& at, std::span<uint8_t> out) {
  const size_t slot = at.frame - view_.last_frame() - 1;
  if (slot >= frames_.size()) return view_.fail_lost_frame();

  const uint32_t page_count = slot + 1 == frames_.size() ? transaction_.page_count : 0;
  const std::optional<FramePage>& held = transaction_.held_page;
  if (!held || held->slot != slot) return view_.copy_frame(frames_[slot], page_count, at, out);

  // The next write stores the held page, because storing can fail, and SQLite may continue after a failed read.
  const PageImage newest(frames_[slot].number, std::make_shared<const Bytes>(held->image));
  return view_.copy_frame(newest, page_count, at, out);
}

void PendingWrite::unlock_write() {
  if (!holds_write()) return;
  if (is_open() && !is_sealed() && !transaction_.is_committing) return abandon();
  if (is_open() && is_committed_early()) committed(*transaction_.early_mark);
  change_phase(is_open() && !is_committed_early() ? Phase::kSealed : Phase::kNone);
}

int PendingWrite::end_phase_two() {
  // Only a database without changes is still sealed. A running statement could delay `unlock_read`.
  if (phase_ == Phase::kSealed) abandon();
  // Statements such as PRAGMA optimize expire themselves, and then commit.
  if (std::exchange(transaction_.keeps_lock, false)) pass_lock_on();
  expired_attempts_.reset();

  transaction_.was_locked = false;
  // After a change of hosts, the snapshot never shows that its base was committed, although this transaction was.
  note_answer();
  transaction_.early_mark.reset();
  return std::exchange(transaction_.outcome, std::nullopt).value_or(codec::kNotCommitted);
}

// If the transaction is still sealed, COMMIT_PHASETWO never came, because SQLite has rolled it back.
void PendingWrite::unlock_read() {
  if (phase_ == Phase::kSealed) abandon();
  if (std::exchange(transaction_.keeps_lock, false) && transaction_.grant.lease != nullptr)
    access_.write->hand_back(std::move(transaction_.grant.lease));
  drop_lease();
  if (!is_committed_early()) return;
  // Committed in phase one, and then a plain file failed: SQLite has rolled back what it could [V-A3].
  transaction_.early_mark.reset();
  report_error(handle_.get(), SQLITE_WARNING,
               "COMMIT failed for a non-replicated database in the transaction, but the changes to " +
                   access_.write->name() + " were committed");
}

void PendingWrite::touch_lease() const {
  if (transaction_.grant.lease != nullptr) transaction_.grant.lease->touch();
}

void PendingWrite::unseal() {
  transaction_.is_committing = false;
  if (is_open() && is_sealed()) view_.unseal();
}

// Ends a transaction that was not proposed, and releases the write lock unless its statement will run again.
void PendingWrite::abandon() {
  transaction_.is_confirmed = !transaction_.has_conflict && is_confirmed_by_read_lease();
  const uint32_t attempts = expired_attempts_.count(handle_.get());

  if (!frames_.empty() || transaction_.proposed_frames != 0 || is_committed_early())
    view_.discard_own_frames();
  frames_.clear();
  transaction_.proposed_frames = 0;
  transaction_.early_mark.reset();
  change_phase(Phase::kNone);

  // The first attempt keeps nothing, because the statement may no longer write, as after CREATE TABLE IF NOT EXISTS.
  if (transaction_.has_conflict) {
    drop_lease();
    lock_.queue_next_transaction();
  } else if (attempts > 1) {
    keep_lock(attempts);
  } else if (transaction_.is_confirmed) {
    pass_lock_on();
  } else {
    lock_.release();
    if (transaction_.grant.lease != nullptr) finish_lease();
  }

  // The application acts on what the transaction has read, or on an error that it caused [B15, V-A4].
  await_reads();
}

// True if the transaction has seen every proposal that can still be committed. Its COMMIT then needs no message [A7].
bool PendingWrite::is_confirmed_by_read_lease() const {
  const WriteGrant& grant = transaction_.grant;
  if (settings_.read_mode() == ReadMode::kLinearizable || !access_.state->read_lease().confirms(grant.term))
    return false;
  if (grant.lease == nullptr)
    return access_.node->leads_here() && access_.write->write_lock().is_holder(&lock_);

  return grant.lease->holds({base().mark.checksum, base().mark.page_count});
}

// Reserves the lock while SQLite prepares the statement again. Otherwise a series of migrations could change the schema before each
// attempt, and SQLite gives up after 50. The time doubles with each attempt, because a large schema takes long to read.
void PendingWrite::keep_lock(uint32_t attempts) {
  constexpr uint32_t kMostReservationDoublings = 4;
  const uint32_t doublings = std::min(attempts - 2, kMostReservationDoublings);

  access_.write->write_lock().reserve(&lock_,
                                      access_.node->timings().deferred_reservation * (1 << doublings));
  transaction_.keeps_lock = true;
  if (transaction_.grant.lease != nullptr) transaction_.grant.lease->finish();
}

// Releases the write lock of a transaction that needs its lease no more. The next writer may continue the lease's round.
void PendingWrite::pass_lock_on() {
  if (transaction_.grant.lease != nullptr) {
    transaction_.grant.lease->pass_on();
    access_.write->hand_back(std::move(transaction_.grant.lease));
  }
  lock_.release();
}

// SQLite has not said yet whether this is a ROLLBACK, or a COMMIT without changes, which is confirmed under the lease. So the
// lease is kept for a moment. But other writers must not wait while this one waits for a proposal that it has read. The
// confirmation, which releases the lease, then comes first. If it fails, a COMMIT retries it.
void PendingWrite::finish_lease() {
  const std::shared_ptr<Lease> lease = transaction_.grant.lease;
  lease->finish();
  try {
    if (view_.wait_until_committed(0) || lease->grant().lease == 0) return;
    CommitPart part = part_with({});
    const auto timeout_ms = access_.node->timings().lease_linger / std::chrono::milliseconds(1);
    transaction_.is_confirmed = access_.node->commit({&part, 1}, {static_cast<int>(timeout_ms)}).is_ok();
  } catch (const std::exception&) {
    // There was no memory, or no thread. A ROLLBACK must not fail.
  }
  transaction_.grant.lease = lease;
}

// --- for CommitGroup ---

Status PendingWrite::verify_frames() const {
  Checks& checks = access_.node->checks();
  if (!DQLITE_CHECK(checks, is_sealed() && !is_committed_early())) return checks.failure();
  const bool ends_with_commit_frame = transaction_.page_count != 0 && !transaction_.held_page;
  if (view_.sealed_frames() == frames_.size() && ends_with_commit_frame) return Status::ok();

  const std::string pattern =
      formatted("committed {} WAL frames but wrote {}{}", view_.sealed_frames(), frames_.size(),
                ends_with_commit_frame ? "" : " and did not end with a commit frame");
  return {Code::kNotCommitted, "transaction not committed: " + unsupported_wal_access(pattern)};
}

CommitPart PendingWrite::take_part() {
  transaction_.proposed_frames = frames_.size();
  return part_with(frames_.take());
}

CommitPart PendingWrite::part_with(std::vector<PageImage> frames) {
  unwatch();
  const uint32_t page_count = transaction_.tip ? base().mark.page_count : transaction_.page_count;
  return {access_.write,
          {transaction_.grant.term, std::move(transaction_.grant.lease)},
          {nullptr, &lock_, base(), std::move(frames), page_count}};
}

void PendingWrite::finish(int outcome, const CommitMark& mark) {
  drop_lease();
  if (outcome == SQLITE_OK) {
    committed(mark);
  } else {
    // SQLite's cache and wal-index have pages that were not committed. SQLite's rollback drops them; for
    // the database whose COMMIT_PHASETWO fails, the next snapshot does.
    unseal();
    frames_.clear();
    transaction_.proposed_frames = 0;
    view_.invalidate();
  }
  change_phase(is_open() ? Phase::kCommitted : Phase::kNone);
  set_outcome(outcome);
}

void PendingWrite::finish_early(bool is_committed, const CommitMark& mark) {
  transaction_.early_mark = mark;
  if (!is_committed) view_.invalidate();
}

void PendingWrite::committed(const CommitMark& mark) {
  const size_t frames = std::exchange(transaction_.proposed_frames, 0) + frames_.size();
  committed_mark_ = mark;
  frames_.clear();
  view_.committed(mark, frames, transaction_.tip.has_value());
}

void PendingWrite::leak_inherited() {
  std::construct_at(&transaction_.grant.lease);
  transaction_ = {};
  frames_.clear();
  planned_failure_ = nullptr;
}

}  // namespace dqlite::vfs
