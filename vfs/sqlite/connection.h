// One replicated database as one `sqlite3*`, its handle, has opened it; with ATTACH a handle has several connections.
// Answers what SQLite's pager.c and wal.c ask of the main file, its WAL and the shared memory. There is no WAL file,
// and the wal-index is private (README.md in this folder).
//
// The state is in the connection's parts. This class calls them in the order of SQLite's calls:
//
//   xShmLock READ      move_snapshot     ReadCheck allows a read, LockClient chooses a state, and WalView shows it to SQLite
//   xShmLock WRITE     acquire_write     LockClient gets the write lock; an older snapshot needs SnapshotUpgrade
//   xWrite on the WAL  wal_write         PendingWrite keeps each frame
//   the commit frame   commit_phase_one  SnapshotUpgrade validates the transaction
//   unlock of WRITE    shm_lock          SQLite has committed (PendingWrite is sealed) or rolled back
//   COMMIT_PHASETWO    commit_phase_two  CommitGroup proposes the frames, and waits for the outcome
//   unlock of READ     unlock_read       WalView ends the snapshot, and ErrorDelivery fails unconfirmed reads
//
// One thread at a time uses a connection, as SQLite's mutex ensures. Other threads may call only what says so. In this
// class and its parts, methods that return an int return an SQLite result code. SQLite is cited as of version 3.40.
#pragma once

#include <atomic>
#include <memory>
#include <thread>

#include "codec/options/parameters.h"
#include "vfs/options/open_request.h"
#include "vfs/sqlite/commit_group.h"
#include "vfs/sqlite/connection_settings.h"
#include "vfs/sqlite/error_delivery.h"
#include "vfs/sqlite/exclusive_mode.h"
#include "vfs/sqlite/joining_schema.h"
#include "vfs/sqlite/open_mark.h"
#include "vfs/sqlite/read_check.h"
#include "vfs/sqlite/snapshot_upgrade.h"

namespace dqlite::vfs {

class Connection {
 public:
  // `node_owner` keeps the node of `access`, and its successors, from being destroyed.
  Connection(const sqlite3_file* file, std::shared_ptr<void> node_owner, DatabaseAccess access,
             const ConnectionOptions& options, OpenRequest request);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  // --- the main file: xRead, xFileSize, xFileControl, xLock ---
  int read(void* out, int amount, sqlite3_int64 offset);
  int file_size(sqlite3_int64* size);
  int file_control(int operation, void* argument);
  // Answers xLock for SQLITE_LOCK_EXCLUSIVE, which nobody gets.
  int refuse_exclusive();

  // --- the main file: xFetch, xUnfetch ---
  // Returns a page that SQLite may read in place until `unfetch`. Null: it has to use `read`.
  const void* fetch(sqlite3_int64 offset, int amount) {
    return write_.is_idle() && !reads_.is_unconfirmed() ? view_.fetch(offset, amount) : nullptr;
  }
  void unfetch(const void* page) { view_.unfetch(page); }

  // --- shared memory: xShmMap, xShmLock, xShmUnmap ---
  int shm_map(int region, int size, int extend, void volatile** out);
  int shm_lock(int offset, int count, int flags);
  int shm_unmap();

  // --- the WAL: xRead, xWrite ---
  int wal_read(void* out, int amount, sqlite3_int64 offset);
  int wal_write(const void* data, int amount, sqlite3_int64 offset);

  // Called once, when a handle has been opened with this connection as its main database, and before anything
  // else reads it. With a shared cache `handle()` may be another one, which another thread uses.
  void opened(sqlite3* new_handle);

  // Called before SQLite deletes a super-journal for good, which is its commit point. Commits what the
  // transaction changed in replicated databases. After an error SQLite rolls the whole transaction back
  // [V-A3].
  static int super_journal_deleted(const char* name);

  // Any thread may call this, since ConnectionRegistry searches for the connections of a handle. Null:
  // unknown.
  [[nodiscard]] sqlite3* handle() const { return handle_.get(); }
  bool ask_busy_handler() { return handle_.call_busy_handler(); }
  [[nodiscard]] NodeAccess& node() { return *access_.node; }
  [[nodiscard]] const std::string& name() const { return access_.write->name(); }
  [[nodiscard]] const DatabaseAccess& access() const { return access_; }
  // Makes writes fail unless this node leads, as the clients of the gateway expect.
  void write_on_leader_only() { lock_.forbid_leases(); }
  [[nodiscard]] ErrorDelivery& errors() { return errors_; }
  [[nodiscard]] const ConnectionSettings& settings() const { return settings_; }
  [[nodiscard]] const ConnectionOptions& options() const { return settings_.options(); }
  // Calls ConnectionSettings::set, and needs no node. kRefused: a transaction is open.
  Status change_setting(const parameter::Declaration& declared, const std::string& typed);
  void plan_failure(const PlannedFailure& failure) { write_.plan_failure(failure); }
  // The fence of the program under `dqlite-run --single`.
  [[nodiscard]] const codec::Fence& fence() const { return fence_; }
  // Replaces the fence of this process, on a connection that serves another process.
  void set_fence(const codec::Fence& fence) { fence_ = fence; }
  // Returns the locks that fence a change which this connection orders outside a transaction.
  [[nodiscard]] Fencing fencing() const;
  // Called before such a change. Takes the lock of an exclusive connection, as a write transaction would.
  int before_ordered_change();
  // The lock of dqlite_lock(), or null.
  [[nodiscard]] std::unique_ptr<LockClaim>& named_lock() { return named_lock_; }
  [[nodiscard]] bool is_exclusive() const { return exclusive_.is_on(); }
  // Has no effect on a connection that is read-only, or runs under `--single`.
  void set_exclusive(bool is_exclusive);
  [[nodiscard]] std::thread::id last_thread() const { return last_thread_.load(); }

  // True if this connection has committed a change. Any thread may call this.
  [[nodiscard]] bool has_written() const { return has_written_; }

  // --- for positions and outcomes ---
  [[nodiscard]] bool has_snapshot() const { return view_.has_read_lock(); }
  [[nodiscard]] bool is_write_of(const sqlite3* writer) const { return write_.is_write_of(writer); }
  [[nodiscard]] bool is_writing(const sqlite3* writer) const {
    return is_write_of(writer) && write_.is_open();
  }
  // Returns a committed Raft log index at or above all that this connection has committed or read.
  [[nodiscard]] uint64_t position();
  // True after a write on the leader that this node did not show in time. `position` does not cover that.
  [[nodiscard]] bool lacks_own_write() const { return lacks_own_write_; }
  void set_lacks_own_write(bool lacks) { lacks_own_write_ = lacks; }
  // The name of the handle's write transaction on this node, if it has one. Naming it requires `is_writing`.
  [[nodiscard]] TransactionName transaction_name() { return commit_group(handle()).name(); }
  void name_transaction(const TransactionName& named) { write_.set_name(named); }

  // --- in a forked child ---
  // Called by the child's fork handler. The node, the snapshot and the grant are the parent's. Their threads and
  // shared memory are missing here, and their mutexes may be locked, so they are neither used nor destroyed [G18, G19].
  // Until `reopen`, SQLite may only release its locks and close the connection.
  void inherit() { is_inherited_ = true; }
  // Any thread may call these three.
  [[nodiscard]] bool is_inherited() const { return is_inherited_.load(std::memory_order_relaxed); }
  // Returns the ID of the database as of the last transaction; 0: it had none.
  [[nodiscard]] uint64_t database_id() const { return database_id_; }
  [[nodiscard]] const OpenRequest& request() const { return settings_.request(); }
  // kRefused, with what to do, while a transaction of the parent is open.
  [[nodiscard]] Status check_reopen() const;
  void reopen(std::shared_ptr<void> node_owner, DatabaseAccess access);
  // Answers xShmLock if that needs no node; false otherwise.
  bool shm_lock_inherited(int offset, int flags);

 private:
  // SQLite's CHECKPOINT lock, and the request for which SQLite took it.
  struct CheckpointState {
    bool is_locked = false;
    bool is_done = false;         // the cluster has done a checkpoint for this request
    bool follows_commit = false;  // no snapshot since the last COMMIT: a request is SQLite's automatic one
  };

  template <typename Part, Part Connection::*kPart>
  static std::vector<Part*> parts_of(sqlite3* handle);
  static const PendingWrite* write_of(sqlite3* handle, const char* schema);
  CommitGroup commit_group(sqlite3* writer);
  [[nodiscard]] Deadline deadline() const;
  [[nodiscard]] uint32_t page_size() const;
  int lock_read(bool is_first_slot);
  int move_snapshot();
  int open_snapshot(bool is_first_attempt);
  int check_available();
  int await_catch_up();
  int wait_until_current();
  int check_page(std::span<uint8_t> page) {
    return reads_.is_unconfirmed() ? reads_.check_page(page) : SQLITE_OK;
  }
  Status follow_node();
  Status move_to(NodeAccess& node, uint64_t id);
  int unlock_read();
  int lock_write();
  int acquire_write();
  int write_after_reading(LockClient::Attempt& attempt);
  [[nodiscard]] bool sees_tip() const;
  [[nodiscard]] SnapshotUpgrade::Freedom upgrade_freedom() const;
  int commit_phase_one();
  int commit_phase_two();
  void commit_transaction(sqlite3* writer);
  int lock_checkpoint();
  int checkpoint_now();
  void await_first_content(bool is_in_file);
  void update_file(FileUpdate cause) noexcept;
  void leak_inherited();

  std::shared_ptr<void> node_owner_;  // first, because the other members use the node when they are destroyed
  DatabaseAccess access_;
  std::atomic<bool> is_inherited_{false};
  std::atomic<uint64_t> database_id_{access_.write->id()};  // a forked child cannot ask `access_`
  ConnectionSettings settings_;
  SqliteHandle handle_;
  std::atomic<std::thread::id> last_thread_;  // that took or released a lock

  WalView view_;
  JoiningSchema schema_;
  LockClient lock_;
  ReadCheck reads_;
  PendingWrite write_;
  SnapshotUpgrade upgrade_;
  uint32_t first_page_size_ = 0;     // from SQLite's WAL header, for a database without pages
  int delayed_refusal_ = SQLITE_OK;  // see `lock_read`
  bool lacks_own_write_ = false;
  bool has_seen_content_ = false;
  std::atomic<bool> has_written_{false};
  CheckpointState checkpoint_;
  ErrorDelivery errors_;
  codec::Fence fence_ = request().fence;
  std::unique_ptr<LockClaim> named_lock_;
  ExclusiveMode exclusive_{access_, handle_, settings_};
  std::optional<OpenMark> open_mark_{std::in_place, request().path};
};

}  // namespace dqlite::vfs
