// The commit path: takes a transaction from its sealed frames to a published commit.
//
// The committing thread encodes the changes of all databases into one log entry [B14], puts them on the
// databases' tips, proposes the entry, releases the write locks, and waits for the outcome. So the next
// transaction depends on one that is not committed yet, and many share a message and a sync.
//
// Proposals of one database reach the cluster in the order in which its write lock was held, and each names the one before:
// if one is refused, so are all that depend on it [A1]. The applier thread publishes an entry before it wakes
// the committing thread [B4]. If a COMMIT times out, its proposal stays on the tip until it is committed or
// discarded.
//
// A transaction that is too large for one entry goes out in fragments, a few at a time, when all that it
// depends on is committed. The last entry closes the set of fragments and is the commit, so that only its
// outcome can be unknown [B13]. Nothing is proposed before SQLite has decided to commit. If a fragment fails,
// an abort ends the set; an abort that is refused is proposed again with every entry that is applied. The
// first entry of a higher term ends the set, too.
//
// `mutex_` is taken before a database's mutex.
#pragma once

#include <algorithm>
#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/wakeup.h"
#include "vfs/commit/change_codec.h"
#include "vfs/commit/proposal_batch.h"
#include "vfs/commit/replicator.h"
#include "vfs/database/database.h"
#include "vfs/database/transaction_limits.h"

namespace dqlite::vfs {

// Decides when a proposal is overdue: when it has taken several times as long as recent commits did.
//
// An overdue proposal may never be committed, so no writer builds on it. Otherwise a statement could report a
// constraint violation for a row that is then lost [B15]. Guarded by the Committer's mutex.
class CommitTimer {
 public:
  // `shortest`: no younger proposal is overdue, however fast commits are.
  explicit CommitTimer(Clock::duration shortest) : shortest_(shortest) {}

  // Returns the age from which a proposal is overdue.
  [[nodiscard]] Clock::duration limit() const { return std::max(shortest_, kFactor * average_); }
  // Notes the time from a proposal to its commit. One slow commit raises the limit by less than half.
  void committed(Clock::duration time) { average_ += (std::min(time, limit()) - average_) / kWeight; }

 private:
  static constexpr int kFactor = 4;
  static constexpr int kWeight = 8;  // of the moving average

  const Clock::duration shortest_;
  Clock::duration average_{0};
};

// What one connection brings to a COMMIT for one database.
struct DatabaseCommit {
  SharedDatabase database;
  WriteLock::Owner holder = nullptr;  // of the database's write lock
  DatabaseView base;                  // the state that the frames depend on: the tip
  std::vector<PageImage> frames;
  uint32_t page_count = 0;
  bool is_remote = false;  // see CommitMark
  bool is_held = false;    // see ReplicatedProposal
};

// A write lock that the transaction holds on a database which it did not change. It is released with the
// others.
struct HeldLock {
  BlockingWriteLock* write_lock = nullptr;
  WriteLock::Owner holder = nullptr;
};

// The error of a transaction that cannot be committed any more, whatever it does.
Status base_is_lost();
// The answer (kTimeout) to a writer that has to wait until earlier proposals are decided.
Status awaits_majority();

class Committer {
 public:
  // `write_term`: the term in which this node may write, or 0. Whoever changes it discards the proposals on
  // the tips afterwards.
  Committer(Replicator& replicator, const std::atomic<uint64_t>& write_term, Checks& checks,
            const TransactionLimits& limits = {}, const LockTimings& timings = kLockTimings)
      : replicator_(replicator),
        batch_(replicator, timings, [this](uint64_t id) { drop_unsent(id); }),
        write_term_(write_term),
        checks_(checks),
        limits_(limits),
        timings_(timings),
        timer_(timings.min_overdue) {}

  // Returns an id that is unique in this process, also if several nodes run in it.
  static uint64_t next_proposal_id();

  // The state of each database right after the transaction.
  using After = std::map<Database*, CommitMark>;

  // Commits a transaction, and releases the write locks of all parts, whatever the outcome.
  //
  // kNotCommitted and kFull: certainly without effect. kUnknown: may or may not be committed. Other codes say
  // why the pages could not be read. With fragments, the time until `deadline` counts from the last progress.
  // `name`: see vfs/commit/outcomes.h; 0: none. With a name, kBusy is without effect, too. `admit`, if
  // set, may refuse the transaction at the last moment. It is called under the mutex that `close_name` takes.
  // `fences`: see ReplicatedProposal.
  Result<After> commit(std::vector<DatabaseCommit> parts, uint64_t term, Deadline deadline,
                       const std::vector<HeldLock>& unchanged = {}, uint64_t name = 0,
                       std::function<Status()> admit = {}, const codec::Fences& fences = {});

  // A transaction that a follower has encoded on its own tip.
  struct RemoteProposal {
    Database* database = nullptr;
    uint64_t term = 0;
    uint64_t name = 0;
    SharedBytes entry{};
    std::function<Status()> admit{};  // see `commit`
    // Called once, on the applier thread or with `mutex_` held, unless the proposal is refused at once. It must
    // neither block nor throw.
    std::function<void(const Status& outcome)> on_decided{};
    codec::Fences fences{};
  };
  // Proposes the entry as it is, if it decodes on the tip, and does not wait. The caller holds the write lock, and
  // keeps it. After a failure nothing was proposed.
  Status propose_remote(RemoteProposal remote);

  // Holds no proposal back any longer, since the caller is about to wait for one.
  void hurry() { batch_.send(); }

  // True if a proposal for `database` is overdue (see CommitTimer).
  [[nodiscard]] bool has_overdue(const Database& database);

  // --- the applier thread ---
  // Called when the proposal `id` of this node is committed as the entry (index, term). True: it was a
  // transaction of this committer, and is published. False: it is to be applied like any other entry.
  // kCorrupt: it does not depend on what is published here.
  Result<bool> publish(uint64_t id, uint64_t index, uint64_t term);
  // Wakes the waiter of a proposal that was applied like any other entry, as a CREATE is.
  void applied_elsewhere(uint64_t id);
  // Ends a proposal that is certainly without effect, unless `reason` is kUnknown.
  void drop(uint64_t id, const Status& reason);
  void drop_all(const Status& reason);
  // Bytes of the pages in commits whose outcome is open. Any thread.
  [[nodiscard]] uint64_t size_bytes() const { return size_bytes_.load(); }
  // Number of this node's own transactions that were committed since it started. Any thread.
  [[nodiscard]] uint64_t committed_count() const { return committed_count_.load(); }
  // Proposes another abort for each set of this node that was given up and is still open. `write_term`: this
  // node's, or 0.
  void retry_aborts(uint64_t write_term);
  // Called when `admit` refuses this name from now on. Proposes its abort record (vfs/commit/outcomes.h) if this
  // node leads, unless the transaction is under way: who has asked asks again then.
  void close_name(uint64_t name);

 private:
  struct Pending {
    ~Pending() {
      if (total_bytes != nullptr) total_bytes->fetch_sub(bytes);
    }

    std::vector<DatabaseCommit> parts;  // empty for a CREATE, a fragment and an abort
    std::vector<CommitMark> marks;      // one for each part; `publish` fills in entry and sequence
    // The pages count in `total_bytes` as long as somebody may publish them.
    uint64_t bytes = 0;
    std::atomic<uint64_t>* total_bytes = nullptr;
    uint64_t name = 0;
    std::function<Status()> admit;
    codec::Fences fences;
    std::function<void(const Status& outcome)> on_decided;  // set if no thread waits
    Deadline proposed_at;
    bool begins_batch = false;
    bool is_of_set = false;  // a fragment or an abort: without effect, whatever becomes of it
    uint64_t aborted_set = 0;
    uint64_t closed_set = 0;
    Status status;  // the waiter reads it, and `marks`, after `decided`
    base::Wakeup decided;
  };
  using Handle = std::shared_ptr<Pending>;

  // A set of fragments that this node has proposed, until it is closed or has ended.
  struct OpenSet {
    uint64_t term = 0;
    bool given_up = false;
    bool aborting = false;  // an abort was proposed, and its outcome is open
  };
  class FragmentSender;

  Status check_fences(const Pending& pending);
  Status create_missing(std::vector<DatabaseCommit>& parts, uint64_t term, const codec::Fences& fences,
                        Deadline deadline);
  static Status check_paths(const std::vector<DatabaseCommit>& parts, Deadline deadline);
  static Status check_page_sizes(const std::vector<DatabaseCommit>& parts);
  // Proposes a transaction of any size (committer_proposals.cc), after which the write locks may be released. Moves
  // `deadline` when fragments make progress.
  Status propose_changes(const Handle& pending, uint64_t term, Deadline& deadline);
  static Status wait_for_bases(const std::vector<DatabaseCommit>& parts, Deadline deadline);
  // `fits_grant`: a follower can put the proposal on its tip.
  Status propose_on_tips(const Handle& pending, ReplicatedProposal proposal, bool fits_grant);
  // The id of `proposal` is set. Fails only if `admit` does, or after a failed check.
  Status propose(const Handle& pending, ReplicatedProposal proposal);
  static size_t writers_to_wait_for(const Pending& pending);
  static Status wait(Pending& pending, Deadline deadline);
  void drop_unsent(uint64_t id);
  void give_up(uint64_t set);
  void propose_abort(const codec::Command& command);  // a TransactionAbort or an AbortRecord
  static void discard(const Pending& pending, uint64_t proposal);
  static Status outcome(const Pending& pending, bool unknown, const Status& reason);
  void finish(const Handle& pending, Status status) DQLITE_REQUIRES(mutex_);

  Replicator& replicator_;
  ProposalBatch batch_;
  const std::atomic<uint64_t>& write_term_;
  Checks& checks_;
  const TransactionLimits limits_;
  const LockTimings& timings_;
  std::atomic<uint64_t> size_bytes_{0};
  std::atomic<uint64_t> committed_count_{0};
  Mutex mutex_;
  CommitTimer timer_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, Handle> pending_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, OpenSet> sets_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
