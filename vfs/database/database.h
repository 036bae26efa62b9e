// One replicated database of a node: its file, the frames above it, its readers, and the write lock.
//
// A connection sees committed states only, unless it has the write lock. There may be proposals
// above the newest commit, and the next transaction depends on the last of them, the tip
// (vfs/pages/memory_wal.h). A transaction that is being written is not here but in its connection
// (vfs/sqlite/connection.h), until COMMIT proposes it.
//
// Threads: connections read and propose on the application's threads, the applier thread publishes commits,
// and the checkpoint thread moves frames to the file.
//
// Lifetime: a dropped database is destroyed with its last user, so whatever outlives a call keeps a SharedDatabase.
//
// Locks: `mutex_` is held for short steps, and never over a disk call. FileWatcher::file_mutex is taken before it.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "vfs/database/checkpoint_planner.h"
#include "vfs/database/copy_wait.h"
#include "vfs/database/file_watcher.h"
#include "vfs/database/pending_databases.h"
#include "vfs/database/proposal_list.h"
#include "vfs/database/reader_set.h"
#include "vfs/database/transaction_limits.h"
#include "vfs/file/file_versions.h"
#include "vfs/lock/blocking_write_lock.h"
#include "vfs/lock/write_predictor.h"
#include "vfs/lock/writer_limit.h"
#include "vfs/os/space_check.h"
#include "vfs/pages/memory_wal.h"
#include "vfs/pages/page_set.h"

namespace dqlite::vfs {

// What a connection is shown: the newest commit at one moment, or the tip.
struct DatabaseView {
  // Raised when frames or the file were replaced, or proposals discarded: whatever was cached in another
  // epoch is invalid [B11].
  uint64_t epoch = 0;
  CommitMark mark;         // the newest commit, or a proposal
  uint64_t committed = 0;  // frames at or below are committed
  uint64_t backfill = 0;   // frames at or below are in `file`
  PinnedVersion file;      // null in a guest
  uint32_t file_page_count = 0;
  uint64_t database = 0;   // id; 0: not created yet, and empty
  uint32_t page_size = 0;  // 0: not known yet
};

// The result of one checkpoint.
struct DatabaseCheckpoint {
  CheckpointCost cost;
  uint64_t index = 0;        // of the last log entry that is in the file
  bool awaits_copy = false;  // true if nothing was written, because a program has the file open for reading
};

struct WalSize {
  uint64_t frames = 0;         // that wait for a checkpoint
  uint64_t pending_bytes = 0;  // of these frames
  uint64_t all_bytes = 0;      // in memory and in spill files, also what only a long reader needs
};

// Returns the disk space that a checkpoint may take to write so many bytes.
uint64_t checkpoint_space_for(uint64_t page_bytes);

class Database : public std::enable_shared_from_this<Database> {
 public:
  Database(std::string name, std::unique_ptr<DatabaseFile> file, const TransactionLimits& limits,
           const LockTimings& timings, Checks& checks);

  [[nodiscard]] const std::string& name() const { return name_; }
  [[nodiscard]] uint64_t id();
  [[nodiscard]] Checks& checks() { return checks_; }
  [[nodiscard]] BlockingWriteLock& write_lock() { return write_lock_; }
  // Allocated by the first call, because it is most of the memory of an idle database.
  [[nodiscard]] WritePredictor& write_predictor();
  [[nodiscard]] WriterLimit& writer_limit() { return writer_limit_; }
  [[nodiscard]] FileVersions& versions() { return versions_; }
  [[nodiscard]] FileWatcher& file_watcher() { return file_watcher_; }

  // --- for snapshots, which take several of these steps under one lock ---
  Mutex& mutex() DQLITE_THREAD_ATTRIBUTE(lock_returned(mutex_)) { return mutex_; }
  [[nodiscard]] const MemoryWal& wal() const DQLITE_REQUIRES(mutex_) { return wal_; }
  [[nodiscard]] ReaderSet& readers() DQLITE_REQUIRES(mutex_) { return readers_; }
  [[nodiscard]] uint64_t epoch() const DQLITE_REQUIRES(mutex_) { return epoch_; }
  [[nodiscard]] DatabaseView view(const CommitMark& mark) const DQLITE_REQUIRES(mutex_);
  // Waits until `holds(wal())`, which commits and discards may change. False: it does not by `deadline`.
  template <typename Predicate>
  bool wait_decided(Deadline deadline, Predicate holds) DQLITE_REQUIRES(mutex_) {
    if (holds(wal_)) return true;
    {
      const MutexUnlock unlock(mutex_);
      wait_watcher_();
    }
    waiting_for_decisions_++;
    while (!holds(wal_) && !is_dropped_ && decided_.wait_until(mutex_, deadline)) {
    }
    waiting_for_decisions_--;
    return holds(wal_);
  }

  // --- readers ---
  // Shows the database to other processes, until the observer is retired. There is one at most.
  void observe(std::shared_ptr<DatabaseObserver> observer);
  // Frees what was kept for readers that ended without the mutex, as those of other processes do.
  void release_unread();
  // Pins the file without its frames, between two checkpoints and until `remove_reader`, to send it to another node.
  // If there are frames above it, (index, term) is lowered to the entry that the file holds.
  PinnedVersion begin_file_read(ReadSnapshot& reader, uint64_t& index, uint64_t& term);
  void remove_reader(ReadSnapshot& reader);
  DatabaseView committed();
  // Returns the log index of the newest commit, without taking the mutex. A quarantined copy may lack any commit, so
  // it returns the highest index there is.
  [[nodiscard]] uint64_t last_index() const { return is_quarantined_ ? UINT64_MAX : newest_index_.load(); }
  // Waits until the log entry `index` of this database is published. False: it is not by `deadline`.
  bool wait_published(uint64_t index, Deadline deadline);
  // Returns the state after that entry; only its index if it is not published, or a checkpoint has passed it.
  CommitMark mark_at(uint64_t index);
  // Returns the record of a committed state, given that of the file before it.
  [[nodiscard]] CheckpointRecord record_at(const CommitMark& mark, CheckpointRecord file) const;

  // Returns the newest committed content of a page, for differences and hashes [A4]. Null: it has none, since
  // it is zeros or out of range.
  Result<SharedPage> newest_page(uint32_t page_number);
  // Returns the content of a page at the tip, for the connection that has the write lock.
  Result<SharedPage> tip_page(uint32_t page_number);
  // These two return the XOR of the hashes of the pages above `page_count`, in those states. They read no page.
  uint64_t newest_hash_above(uint32_t page_count);
  Result<uint64_t> tip_hash_above(uint32_t page_count);

  // Returns the content of a page that has this hash, if it is the newest one or the file's. Any thread.
  Result<Bytes> find_page(uint32_t page_number, uint64_t hash);
  // Compares the file's page with what the last checkpoint wrote. kPoisoned: the file has failed. This call
  // and `repair` wait for a running checkpoint, and fail if another program wrote over the file: a repair of
  // its first and last page would hide that. Any thread but the applier's.
  Status check_page(uint32_t page_number);
  // Rewrites corrupt pages of the file. kInvalid: one of them is not the content that it had.
  Status repair(const std::vector<PageImage>& pages);

  // --- proposals ---
  DatabaseView tip();
  // What others have changed between `shown` and the tip, among the pages that a connection knows.
  struct Changes {
    DatabaseView tip;  // without the file: it is not held for reading
    bool in_page1 = false;
    bool in_other_pages = false;  // also true if the changes are not known any more
  };
  Changes changes_since(const DatabaseView& shown, const PageSet& known);
  // Puts the state that `frames` make of `base` on the tip. The caller proposes it next, and releases the write
  // lock only after that. False, and nothing has changed: `base` is not the tip, `term` is 0 or not `mark.term` any
  // more [A1], the database is dropped, or a check has failed.
  bool put_on_tip(const CommitMark& base, const std::vector<PageImage>& frames, const CommitMark& mark,
                  const std::atomic<uint64_t>& term, TipProposal proposal);
  // The newest commit, the tip, and the proposals between them.
  struct Listing {
    CommitMark newest;
    CommitMark tip;
    std::vector<TipProposal> proposals;
  };
  Listing list_proposals();
  [[nodiscard]] bool proposals_fit_grant();
  // On a follower: keeps the oldest proposals as far as they are those of `keys`, discards the others, and returns how
  // many are left.
  size_t keep_proposals(std::span<const ProposalKey> keys);
  // On a follower: commits the oldest proposal as this log entry, if it has `key`.
  bool commit_if_oldest(const ProposalKey& key, uint64_t index, uint64_t term);
  [[nodiscard]] std::optional<size_t> commits_after(uint64_t index);
  // Removes a proposal that was refused, overwritten or never sent, and all that depend on it. Does nothing if
  // it is not there.
  void discard(uint64_t proposal);
  // Removes all proposals, since their leader does not lead any more: what becomes of them is unknown here.
  void discard_all();
  // True if `mark` is the newest commit.
  [[nodiscard]] bool is_newest(const CommitMark& mark);
  // Commits the proposal of `mark`, whose base is the newest commit, as the log entry that `mark` names;
  // fills in the sequence of its last frame. `frames` are needed if the proposal was discarded. False: a check has failed.
  bool commit(const std::vector<PageImage>& frames, CommitMark& mark);
  [[nodiscard]] bool has_proposed();
  // Waits until the newest commit is the tip. False: it is not by `deadline`.
  bool wait_drained(Deadline deadline);
  // Sets who is told, without the mutex, that somebody is about to wait for a proposal. Called before the
  // first connection.
  void watch_waits(std::function<void()> watcher) { wait_watcher_ = std::move(watcher); }

  // Sets who is told once, with the mutex held, that the first page is committed. It must not throw. Called before
  // the first entry is applied.
  void watch_first_page(std::function<void()> watcher) { first_page_watcher_ = std::move(watcher); }

  // --- quarantine: a copy that differs from the cluster's (vfs/replica/resync.h); any thread ---
  // Stops reads, writes and checkpoints until another copy has taken the place of this one. Keeps the first
  // reason only.
  void quarantine(const std::string& reason);
  [[nodiscard]] bool is_quarantined() const { return is_quarantined_; }
  [[nodiscard]] std::string quarantine_reason();
  // Ok, or why the database cannot be used: it is quarantined (kCorrupt) or dropped (kNotFound).
  [[nodiscard]] Status availability();
  // The newest log entry that was skipped because the copy was quarantined; 0: none.
  [[nodiscard]] uint64_t skipped_entry();

  // --- a file that is ahead of the other databases (vfs/replica/withheld_databases.h); any thread ---
  // Refuses new readers, and names `entry` as the cause. 0 admits them again.
  void set_awaited_entry(uint64_t entry);
  [[nodiscard]] uint64_t awaited_entry() const { return awaited_entry_; }
  [[nodiscard]] bool is_withheld() const { return awaited_entry_ != 0; }
  // Like `availability`, but also returns kBusy if the database is withheld.
  [[nodiscard]] Status readability();

  // --- the applier thread ---
  // Called before an entry is published that also changes another database.
  void note_shared_entry(uint64_t index) { shared_entry_ = index; }
  // Gives the file its first checkpoint record. Called when CREATE is committed, or when a copy arrives that
  // is newer than `index`.
  Status create(uint64_t id, uint32_t page_size, uint64_t index, uint64_t term);
  // Publishes an entry that was decoded from the log: another node's, or this node's from before a restart.
  // Proposals are discarded, because they depend on the state before it. False: a check has failed.
  bool publish(const std::vector<PageImage>& frames, const CommitMark& mark);
  // Moves frames to a spill file if they exceed their memory limit by half.
  void spill_backlog();
  // Replaces the whole database by another copy, from a snapshot (vfs/replica/snapshot.h).
  Status replace(const CheckpointRecord& record, const PageSource& source, Deadline deadline);
  // Replaces a database whose file has no page by the file at `path`: see DatabaseFile::take.
  Status take(const CheckpointRecord& record, const std::string& path, std::vector<uint64_t> hashes,
              Deadline deadline);
  // Replaces the whole database by another copy, of which only `changes` differ from the file.
  Status replace_state(const CheckpointRecord& record, const PageChanges& changes, Deadline deadline);
  void skip_entry(uint64_t index);
  // Refuses all further transactions, and removes the files. Open snapshots can be read to their end. May be repeated
  // after a failure. `before_removal` is called when nothing writes to the files any more.
  Status drop(const std::function<Status()>& before_removal = Status::ok);
  [[nodiscard]] bool is_dropped() const { return is_dropped_; }  // any thread
  // True if the node has created the file for a COMMIT that may still be under way (Adopter::await_first_commit).
  [[nodiscard]] bool expects_first_commit() const { return expects_first_commit_; }
  void set_expects_first_commit(bool expects) { expects_first_commit_ = expects; }
  // Lets go of the file, unless the database has a record: another program may have replaced or filled it. Any thread.
  // Then calls `and_then`, during which the database gets no record.
  void close_unrecorded(const std::function<void()>& and_then = [] {});
  // Makes the file, as it was found, the first state of a new cluster [B8].
  Status adopt(uint64_t id, uint64_t term);

  // --- the checkpoint thread ---
  // Moves the commits up to `durable_index` to the file, or fewer (CheckpointPlanner). kBusy: not possible now,
  // and the message says why. If the disk is full, the StateReaders that take space on it are ended first.
  // It waits for copies of the file only if it is given `log_bytes` (CopyWait::Facts).
  Result<DatabaseCheckpoint> checkpoint(uint64_t durable_index, Deadline deadline,
                                        std::optional<uint64_t> log_bytes = {});
  // Keeps commits after the log entry `index` out of the file, as long as a copy of the result exists. Any thread.
  [[nodiscard]] std::shared_ptr<const uint64_t> limit_checkpoints(uint64_t index);
  // Says what has kept a checkpoint waiting, or old pages in memory, for long; empty: nothing.
  [[nodiscard]] std::string long_wait(Deadline now);
  [[nodiscard]] WalSize wal_size();
  // True if the file lacks a commit that this node has applied or skipped. Any thread.
  [[nodiscard]] bool file_lags();
  // Keeps `pending` informed from now on. Called before the first entry is applied, and with null when another
  // object replaces this one.
  void report_to(std::shared_ptr<PendingDatabases> pending);
  // Disk space that the next checkpoint may take: for the journal, the growth of the file, and old pages that
  // somebody still reads and that do not fit in memory.
  [[nodiscard]] uint64_t checkpoint_space();
  // Returns the newest log index all of whose effects on this database are in the file, if entries up to
  // `applied` are published. Sets `term` only if the file is behind `applied`.
  [[nodiscard]] uint64_t durable_point(uint64_t applied, uint64_t* term);

 private:
  bool append(const std::vector<PageImage>& frames, const CommitMark& mark) DQLITE_REQUIRES(mutex_);
  // Called after whatever changes the newest committed state, or the location of its pages.
  void changed() DQLITE_REQUIRES(mutex_);
  void report_pending() DQLITE_REQUIRES(mutex_);
  void tell_observer() DQLITE_REQUIRES(mutex_);
  bool commit_oldest(uint64_t index, uint64_t term) DQLITE_REQUIRES(mutex_);
  void discard_all_but(size_t count) DQLITE_REQUIRES(mutex_);
  void forget_discarded() DQLITE_REQUIRES(mutex_);
  // `mark`: MemoryWal::newest or MemoryWal::tip.
  Result<SharedPage> page_at(const CommitMark& (MemoryWal::*mark)() const, uint32_t page_number);
  uint64_t hash_above(const CommitMark& (MemoryWal::*mark)() const, uint32_t page_count);
  // True if the file holds everything that is published.
  [[nodiscard]] bool is_all_in_file() const DQLITE_REQUIRES(mutex_);
  Status prepare_replacing() DQLITE_REQUIRES(file_watcher_.file_mutex());
  // Called when the file was replaced by another copy, at `record`.
  void replaced_by(const CheckpointRecord& record);

  Result<DatabaseCheckpoint> try_checkpoint(uint64_t durable_index, Deadline deadline,
                                            std::optional<uint64_t> log_bytes);
  bool awaits_copy(const CopyGuard& guard, uint64_t log_bytes) DQLITE_REQUIRES(file_watcher_.file_mutex());
  Result<CheckpointCost> carry_out(const CheckpointPlan& plan, CheckpointRecord record,
                                   MemoryWal::Excerpt& excerpt, Deadline deadline);
  Result<CheckpointCost> write_file(const CheckpointPlan& plan, const CheckpointRecord& next,
                                    const std::vector<PageImage>& pages, Deadline deadline);
  void spill_frames();
  void spill(std::vector<MemoryWal::Numbered> pages);

  const std::string name_;
  const TransactionLimits& limits_;
  Checks& checks_;
  FileVersions versions_;
  BlockingWriteLock write_lock_;
  FileWatcher file_watcher_;
  SpaceCheck space_check_;            // of checkpoints, which hold FileWatcher::file_mutex
  CopyWait copy_wait_{Clock::now()};  // likewise
  Mutex mutex_;
  MemoryWal wal_ DQLITE_GUARDED_BY(mutex_){checks_};
  ProposalList proposals_ DQLITE_GUARDED_BY(mutex_);  // one for each proposal of wal_
  ReaderSet readers_ DQLITE_GUARDED_BY(mutex_){wal_, checks_};
  CheckpointPlanner planner_ DQLITE_GUARDED_BY(mutex_);
  uint64_t epoch_ DQLITE_GUARDED_BY(mutex_) = 1;
  std::atomic<bool> is_quarantined_{false};  // read without the mutex for speed, changed under it
  std::atomic<bool> is_dropped_{false};      // likewise, and also under FileWatcher::file_mutex
  std::atomic<uint64_t> newest_index_{0};    // repeats the index of wal_.newest()
  std::atomic<uint64_t> awaited_entry_{0};
  std::atomic<uint64_t> shared_entry_{0};
  std::atomic<bool> expects_first_commit_{false};
  WriterLimit writer_limit_;
  std::string quarantine_reason_ DQLITE_GUARDED_BY(mutex_);
  uint64_t skipped_entry_ DQLITE_GUARDED_BY(mutex_) = 0;
  uint64_t spilled_until_ DQLITE_GUARDED_BY(mutex_) = 0;  // the last frame that `spill_backlog` took
  std::weak_ptr<const uint64_t> checkpoint_limit_ DQLITE_GUARDED_BY(mutex_);
  std::unique_ptr<WritePredictor> write_predictor_ DQLITE_GUARDED_BY(mutex_);
  std::optional<PendingDatabases::Entry> pending_ DQLITE_GUARDED_BY(mutex_);
  std::function<void()> wait_watcher_ = [] {};
  std::function<void()> first_page_watcher_;
  Condition checkpoint_ended_;
  Condition decided_;  // the newest commit changed, or proposals were discarded
  uint32_t waiting_for_decisions_ DQLITE_GUARDED_BY(mutex_) = 0;
};

using SharedDatabase = std::shared_ptr<Database>;

}  // namespace dqlite::vfs
