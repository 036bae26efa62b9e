// One connection's side of the write lock (vfs/lock/write_lock.h): when it asks for the lock, where it waits, and
// what it does after a refusal. The times are those of LockTimings.
//
//   case                    asks for the lock  waits                    at most
//   ----------------------  -----------------  -----------------------  ----------------------------------------
//   statement that writes   at WRITE           SQLite's busy handler,   the busy timeout
//   at once                                    after SQLITE_BUSY
//   deferred transaction    at READ            busy handler, called     optional_wait; if it is likely to write,
//   that locks first                           from here                long_hold or long_remote_hold
//   deferred transaction    not yet            busy handler, called     optional_wait, while its machine has too
//   that rarely writes                         from here at READ        many deferred writers (WriterLimit)
//   deferred transaction    at WRITE           busy handler, called     the busy timeout, or until a deadlock
//   that read without it                       from here
//   retry of a statement    at READ            inside the call          brief_wait
//   that was skipped
//   retry of a deferred     at READ            busy handler, called     long_hold or long_remote_hold, but
//   transaction                                from here                optional_wait if it may not be a retry
//
// A change of the leader is no conflict that the application could expect, so that wait outlasts the busy timeout.
// wait_limit.h says when a wait from here ends early. A woken statement has the lock reserved for retry_reservation, and
// a transaction for deferred_reservation or longer.
//
// Waits are in the busy handler because many applications have one thread only, or hold a lock of their own during a
// call of SQLite, as Ruby does. The holder may need that thread or lock to end its transaction. An application's own
// handler releases that lock, and SQLite's calls xSleep, which is `sleep` here [V-B1].
//
// Called on the connection's thread.
#pragma once

#include <optional>
#include <vector>

#include "vfs/access/node_access.h"
#include "vfs/sqlite/connection_settings.h"
#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::vfs {

class WaitLimit;
enum class OtherLocks : uint8_t;

class LockClient : public LockOwner {
 public:
  // The state that a new snapshot holds. With `only_committed` it may be the tip, but SQLite must get each page only
  // when that is committed.
  struct Snapshot {
    DatabaseView view;
    bool only_committed = false;
  };
  // The result of a request for WRITE.
  struct Attempt {
    bool has_lock = false;
    Result<WriteGrant> grant;      // kTimeout if only another writer is in the way
    Clock::duration think_time{};  // from the first read of a deferred transaction to its request
  };

  // For a program with a fence, the wait for a leader or a host does not count against the busy timeout.
  LockClient(const DatabaseAccess& access, SqliteHandle& handle, const ConnectionSettings& settings,
             PartsOf<LockClient> clients_of)
      : access_(access),
        handle_(handle),
        settings_(settings),
        clients_of_(clients_of),
        outlasts_failover_(settings.request().fence.is_set()) {}
  ~LockClient();
  LockClient(const LockClient&) = delete;
  LockClient& operator=(const LockClient&) = delete;

  // Implements xSleep. Waits at most `microseconds` for the write lock or the leader that a connection was refused on
  // this thread, or for fewer deferred writers. Returns false if this thread waits for none of these.
  static bool sleep(int microseconds);
  // Makes xSleep on this thread an ordinary sleep again.
  static void expect_nothing();

  // Makes writes fail unless this node leads.
  void forbid_leases() { may_lease_ = false; }
  // Forgets everything about the previous node's lock.
  void reset();
  void release() { access_.write->release(this); }

  // --- SQLite takes a read lock ---
  // Called first, and `lock_before_snapshot` later unless this is SQLite's second attempt.
  void begin_snapshot();
  // Returns true if SQLite should drop its page cache.
  bool lock_before_snapshot();
  // False if this connection is certainly neither in the queue nor the holder. Takes no mutex.
  [[nodiscard]] bool may_want_lock() const { return was_refused_ || state_ == State::kReserved; }
  // True if the statement that was refused WRITE runs again, and this connection is the holder by now.
  [[nodiscard]] bool is_about_to_write() const;
  Snapshot open_snapshot();
  // Renews the reservation of a deferred transaction.
  bool renew() { return write_lock().renew(this, deferred_reservation()); }
  void exclude_from_think_time(Clock::duration wait) { prediction_.reads_since += wait; }
  [[nodiscard]] bool has_requested_write() const { return state_ == State::kRequested; }
  void end_snapshot();

  // --- SQLite asks for WRITE ---
  // Called first. Returns an error if the node cannot write.
  Status begin_request();
  // For a statement that begins its transaction. Waits for the lock only while the leader changes.
  Attempt try_acquire();
  Attempt acquire_after_reading();
  // True for an explicit transaction of a kind that has written before.
  [[nodiscard]] bool has_written_before() const {
    return handle_.has_explicit_transaction() && predictor().has_written(prediction_.fingerprint);
  }
  // These two tell the predictor how that request, or the validation at COMMIT, has ended.
  void record_first_write(const Attempt& attempt, bool may_write);
  void record_conflict_at_commit();
  void begin_write(const WriteGrant& grant);

  // --- refusals ---
  // Releases the lock, and says why this connection cannot write at all.
  int refuse(const Status& reason);
  // True if the reason was that the database is dropped. The leader may say so before this node has applied the drop.
  [[nodiscard]] bool has_seen_drop() const { return has_seen_drop_; }
  // Returns SQLITE_BUSY after `try_acquire`, and prepares the statement's retry.
  int refuse_statement(const Attempt& attempt);
  // Releases the lock, and makes the connection's next transaction take it before it reads [B1].
  void queue_next_transaction();
  // Returns SQLITE_BUSY, and names whoever has held the lock for long.
  int refuse_busy(const Status& reason);

 private:
  enum class State : uint8_t {
    kReading,    // SQLite has not asked for WRITE in this snapshot
    kReserved,   // the same, but the lock is reserved until the explicit transaction writes or ends
    kRequested,  // SQLite has asked
  };
  // What WritePredictor has said about the present deferred transaction.
  struct Prediction {
    size_t fingerprint = 0;        // of its first statement; 0 if unknown
    bool writes_later = false;     // false once it asks for WRITE
    bool only_reads = false;       // true until it asks for WRITE or ends
    bool is_retry = false;         // true if the connection's last transaction was refused its write
    bool is_optimistic = false;    // true if it reads without the lock, because it may take long
    bool has_missed_lock = false;  // true if it reads without the lock, because its wait has ended
    Deadline reads_since;
  };

  [[nodiscard]] BlockingWriteLock& write_lock() const { return access_.write->write_lock(); }
  [[nodiscard]] WritePredictor& predictor() const { return access_.state->write_predictor(); }
  [[nodiscard]] WriterLimit& writer_limit() const { return access_.state->writer_limit(); }
  [[nodiscard]] const LockTimings& timings() const { return access_.node->timings(); }
  [[nodiscard]] Clock::duration deferred_reservation() const;
  [[nodiscard]] std::vector<LockClient*> other_holders() const;
  [[nodiscard]] OtherLocks other_locks(bool counts_reserved) const;
  bool lock_deferred(sqlite3_stmt* first_statement);
  void predict_write(sqlite3_stmt* first_statement);
  [[nodiscard]] bool may_wait_long() const;
  [[nodiscard]] bool has_read_without_lock() const;
  void record_write_without_lock(bool was_refused);
  void expect_lock();
  Attempt acquire_at_once();
  [[nodiscard]] bool is_leader_changing() const;
  bool wait_in_busy_handler();
  Status become_writable();
  Result<WriteGrant> request_grant();
  bool try_reserve_lock();
  bool lock_early(bool is_deferred);
  [[nodiscard]] bool has_too_many_writers() const;
  void wait_for_fewer_writers();
  void sleep_until_fewer_writers(Deadline end) const;
  void leave_writers();
  bool allows_wait_for_holder(WaitLimit& limit, bool has_slept) const;
  bool wait_for_lock(WaitLimit& limit);
  bool acquire_lock(WaitLimit& limit);
  Result<WriteGrant> wait_for_grant(WaitLimit& limit, Deadline end);
  [[nodiscard]] int timeout_ms() const { return settings_.options().write_timeout_ms; }

  const DatabaseAccess& access_;
  SqliteHandle& handle_;
  const ConnectionSettings& settings_;
  const PartsOf<LockClient> clients_of_;
  const bool outlasts_failover_;
  bool may_lease_ = true;
  bool has_seen_drop_ = false;

  State state_ = State::kReading;
  Prediction prediction_;
  std::optional<WriterLimit::Ticket> ticket_;  // set while the transaction counts as a deferred writer
  // The rest outlives a snapshot. `was_refused_` is true from SQLITE_BUSY until a write begins or the lock is given up.
  bool was_refused_ = false;
  uint32_t refusals_in_a_row_ = 0;             // of deferred transactions of one kind
  sqlite3_stmt* refused_statement_ = nullptr;  // only compared; null if it is unknown which statement asked
  bool may_overtake_ = false;  // true if the busy handler waited in `sleep` after the last refusal
  Clock::duration credit_{};   // how much longer the statement has waited than its busy handler has asked for
};

}  // namespace dqlite::vfs
