// One database's part of a write transaction, from SQLite's WRITE lock until COMMIT returns: its phase, its grant, and
// the frames that SQLite writes to the WAL.
//
//   from       to         when
//   ---------  ---------  ----------------------------------------------------------------------------------
//   none       open       SQLite gets WRITE
//   open       sealed     SQLite has committed this or another database of the transaction, and releases WRITE; the
//                         write lock stays until COMMIT_PHASETWO
//   open       committed  another database's call, or the deletion of the super-journal, has decided the outcome
//   sealed     open       SQLite has rolled back, and writes again while a statement keeps its read lock
//   open       none       SQLite releases WRITE after a rollback, if no database has changes, or after a commit in phase one
//   sealed     none       the outcome is known, or SQLite has rolled back without COMMIT_PHASETWO
//   committed  none       SQLite releases WRITE
//
// Any other change fails the node (DQLITE_CHECK), which then commits nothing more. Called on the connection's thread.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>

#include "vfs/commit/outcomes.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/connection_settings.h"
#include "vfs/sqlite/expired_attempts.h"
#include "vfs/sqlite/lock_client.h"
#include "vfs/sqlite/planned_failure.h"
#include "vfs/sqlite/wal_view.h"

namespace dqlite::vfs {

// Tells another thread whether a handle has run a statement.
//
// SQLite does not call the VFS for a statement whose pages are all in its cache, and its hooks belong to the
// application. So the probe reads SQLite's counters of page accesses and of executed instructions, with the handle's
// mutex. For a handle that has no mutex, it sees only the statements that change rows.
class ActivityProbe {
 public:
  ActivityProbe() = default;
  // Called on the handle's thread.
  explicit ActivityProbe(sqlite3* handle);

  // True if a call of SQLite is running, or the counters have changed since the last call. Never waits for SQLite.
  // One thread at a time, while the handle is open.
  bool was_active();
  [[nodiscard]] bool is_blind() const { return mutex_ == nullptr; }

 private:
  sqlite3* handle_ = nullptr;
  sqlite3_mutex* mutex_ = nullptr;
  uint32_t count_ = 0;  // wraps around
};

class PendingWrite {
 public:
  enum class Phase : uint8_t { kNone, kOpen, kSealed, kCommitted };

  PendingWrite(const DatabaseAccess& access, SqliteHandle& handle, WalView& view, LockClient& lock,
               const ConnectionSettings& settings)
      : access_(access),
        handle_(handle),
        view_(view),
        lock_(lock),
        settings_(settings),
        frames_(access.node->frame_list()) {}
  ~PendingWrite() { unwatch(); }
  PendingWrite(const PendingWrite&) = delete;
  PendingWrite& operator=(const PendingWrite&) = delete;

  [[nodiscard]] Phase phase() const { return phase_; }
  // True if `handle` began the present write. With a shared cache several handles use one connection, and none may
  // touch the write of another [V-C4]. Any thread may call this.
  [[nodiscard]] bool is_write_of(const sqlite3* handle) const {
    return handle != nullptr && writer_ == handle;
  }
  [[nodiscard]] bool is_open() const { return phase_ == Phase::kOpen; }
  [[nodiscard]] bool holds_write() const { return is_open() || phase_ == Phase::kCommitted; }
  [[nodiscard]] bool is_idle() const { return phase_ == Phase::kNone; }
  // True if SQLite has decided to commit, whether or not it still holds WRITE.
  [[nodiscard]] bool is_sealed() const {
    return (is_open() || phase_ == Phase::kSealed) && view_.sealed_frames() != 0;
  }
  // True if SQLite has had WRITE since its last COMMIT_PHASETWO, in this snapshot.
  [[nodiscard]] bool was_locked() const { return transaction_.was_locked; }
  [[nodiscard]] bool is_committed_early() const { return transaction_.early_mark.has_value(); }
  // True if the transaction has no changes, and the read lease or the leader has confirmed that its lock was valid.
  [[nodiscard]] bool is_confirmed() const { return transaction_.is_confirmed; }
  [[nodiscard]] const DatabaseAccess& database() const { return access_; }
  [[nodiscard]] const WalView& view() const { return view_; }
  [[nodiscard]] const std::vector<PageImage>& frames() const { return frames_.frames(); }
  // Set if the transaction writes on an older snapshot: the state on which COMMIT puts its pages.
  [[nodiscard]] const std::optional<DatabaseView>& tip() const { return transaction_.tip; }
  [[nodiscard]] const DatabaseView& base() const {
    return transaction_.tip ? *transaction_.tip : view_.snapshot();
  }
  [[nodiscard]] const TransactionName& name() const { return transaction_.name; }
  void set_name(const TransactionName& name) { transaction_.name = name; }
  // Returns the Raft log index of the last COMMIT, which a follower may not have applied yet [G47].
  [[nodiscard]] uint64_t committed_index() const { return committed_mark_.index; }
  [[nodiscard]] const CommitMark& committed_mark() const { return committed_mark_; }

  // --- SQLite's calls, in their order ---
  void lock_read();
  int begin(WriteGrant grant, std::optional<DatabaseView> tip);
  // Keeps a write to the WAL. Sets `is_complete` if it completes the commit frame.
  int write(const WalPosition& at, ByteView data, bool& is_complete);
  int read(const WalPosition& at, std::span<uint8_t> out);
  void unlock_write();
  // Returns the outcome, which must be decided, and forgets it.
  int end_phase_two();
  void unlock_read();
  // Tells a lease that its transaction is alive.
  void touch_lease() const;
  void drop_lease() { transaction_.grant.lease.reset(); }
  // Called at the commit frame of any database of the transaction. This one then keeps its lock until the outcome is
  // decided even without changes, because the COMMIT must fail if what the transaction has read here has changed.
  void begin_commit() { transaction_.is_committing = true; }
  // Undoes `begin_commit` and SQLite's change of the header, for a commit that fails while SQLite still holds WRITE.
  void unseal();
  // Makes the rollback that follows queue the connection's next transaction.
  void note_conflict() { transaction_.has_conflict = true; }

  // --- the end of a transaction without COMMIT [B15] ---
  // Waits until the transactions that this one has read from are committed, because the application acts on what it has read.
  void await_reads() { transaction_.has_unconfirmed_reads = !view_.wait_until_committed(); }
  // True if that wait has failed, and the application is not told the outcome of this transaction otherwise.
  [[nodiscard]] bool owes_error() const {
    return transaction_.has_unconfirmed_reads && !transaction_.is_answered;
  }
  // Notes that the application gets the result of a COMMIT, or an error that ends the transaction.
  void note_answer() { transaction_.is_answered = true; }

  // --- for errors that the application may not check ---
  // True if sqlite3_blob_open has begun the open transaction.
  [[nodiscard]] bool is_for_blob() const { return is_open() && transaction_.is_for_blob; }
  // True if the open transaction is known to have lost its write lock or its lease.
  [[nodiscard]] bool has_lost_lock() const;
  // Called when the COMMIT of a transaction without changes has failed.
  void note_failure_without_changes() {
    transaction_.has_only_read_blob = transaction_.is_for_blob && view_.wait_until_committed();
  }
  // True if that transaction has opened a blob for writing, as Python does by default, but has only read committed data.
  [[nodiscard]] bool has_only_read_blob() const { return transaction_.has_only_read_blob; }
  // True if a frame was refused because of max_transaction.
  [[nodiscard]] bool is_too_large() const { return transaction_.is_too_large; }

  // --- for CommitGroup ---
  // Returns an error unless SQLite has sealed exactly the frames that it wrote.
  [[nodiscard]] Status verify_frames() const;
  // These two return this database's part of the COMMIT, which takes the lease along. The first moves the frames there.
  CommitPart take_part();
  CommitPart part_with(std::vector<PageImage> frames);
  void release_lock() { lock_.release(); }
  // Ends a sealed transaction with this outcome. After SQLITE_OK `mark` is the state that it has made.
  void finish(int outcome, const CommitMark& mark);
  // The same for a commit in phase one [V-A3], which SQLite has not sealed yet.
  void finish_early(bool is_committed, const CommitMark& mark);
  void set_outcome(int outcome) {
    transaction_.outcome = outcome;
    transaction_.is_committing = false;
  }
  [[nodiscard]] std::optional<int> outcome() const { return transaction_.outcome; }

  // --- for dqlite_fail_commit(): the plan outlasts transactions, but not a fork ---
  void plan_failure(const PlannedFailure& failure) { planned_failure_ = &failure; }
  const PlannedFailure* take_planned_failure() { return std::exchange(planned_failure_, nullptr); }

  // --- in a forked child: neither uses the parent's node ---
  void unlock_inherited() {
    phase_ = Phase::kNone;
    writer_ = nullptr;
  }
  void leak_inherited();

 private:
  struct FrameHeader {
    size_t slot = 0;  // position among the frames of the transaction
    uint32_t page_number = 0;
    uint32_t page_count = 0;
  };
  struct FramePage {
    size_t slot = 0;
    Bytes image{};
  };
  struct Transaction {
    WriteGrant grant{};
    std::optional<DatabaseView> tip{};
    bool was_locked = false;
    bool has_conflict = false;
    bool is_committing = false;
    bool is_confirmed = false;
    bool keeps_lock = false;  // true if the lock is reserved for the statement's next attempt
    bool has_unconfirmed_reads = false;
    bool is_answered = false;
    bool is_for_blob = false;
    bool has_only_read_blob = false;
    bool is_too_large = false;
    bool is_page_first = false;  // true if SQLite writes the page of a new frame before its header
    std::optional<FrameHeader> held_header{};  // the last write, if its page may follow
    std::optional<FramePage> held_page{};      // the last write, if its header may follow
    uint32_t page_count = 0;     // size of the database in the commit frame; 0 if there was no such frame
    size_t proposed_frames = 0;  // that were moved to the CommitPart
    std::optional<CommitMark> early_mark{};
    std::optional<int> outcome{};
    TransactionName name{};
  };

  bool change_phase(Phase to);
  void watch();
  void unwatch();
  void committed(const CommitMark& mark);
  void abandon();
  [[nodiscard]] bool is_confirmed_by_read_lease() const;
  void keep_lock(uint32_t attempts);
  void pass_lock_on();
  void finish_lease();
  int write_header(const FrameHeader& header, bool& is_complete);
  int write_page(FramePage page, bool& is_complete);
  int append_frame(const FrameHeader& header, Bytes image, bool& is_complete);
  int overwrite_frame(FramePage page);
  int prepare_page(uint32_t page_number, Bytes& image);
  [[nodiscard]] bool is_checksum_rewrite(const FrameHeader& header) const;
  int refuse_write(const std::string& pattern);
  [[nodiscard]] Status check_plain(ByteView page1) const;
  int result_of_write(const Status& status);

  const DatabaseAccess& access_;
  SqliteHandle& handle_;
  WalView& view_;
  LockClient& lock_;
  const ConnectionSettings& settings_;
  ActivityProbe probe_;  // used by the lease's thread between `watch` and `unwatch`
  Phase phase_ = Phase::kNone;
  std::atomic<const sqlite3*> writer_{nullptr};  // only compared; null in the phase none
  Transaction transaction_;
  FrameList frames_;
  CommitMark committed_mark_;
  ExpiredAttempts expired_attempts_;
  const PlannedFailure* planned_failure_ = nullptr;
};

}  // namespace dqlite::vfs
