// Runs one transaction on the leased database, on any node. The invariant checker gets its outcome.
//
// This class replaces the thread of a connection, which blocks in HostWriter, FollowerTip and remote_commit.cc. The
// decisions are those of the production WriteLock, LeaseState, OpenProposals and CommitRetry. A transaction on a follower
// outlives the node's process, as a guest's does. One on the leader is the host's own, and has no name.
//
// For a transaction without changes, it also replaces PendingWrite::abandon and CommitGroup::confirm_leadership.
#pragma once

#include <functional>
#include <memory>
#include <optional>

#include "tests/sim/sim_lease.h"
#include "tests/sim/sim_lease_server.h"

namespace dqlite::raft::sim {

// What the writers of one process share while it follows.
struct SimFollower {
  std::shared_ptr<SimLease> pending;  // for the next holder of the local lock
  SimLink::Handle idle_link;
  vfs::OpenProposals open;
};

struct SimTransaction {
  enum class Kind : uint8_t { kSmall, kLarge, kRollback, kUnchanged };

  Kind kind = Kind::kSmall;
  uint64_t step = 1;              // is added to the content; kContents - 1 undoes 1
  Micros think_time = 0;          // for which it is open
  bool is_active = false;         // true if it runs statements during that time
  Micros timeout = 10 * kSecond;  // of the wait for the lock, and again of the COMMIT
};

class SimLeaseClient : public vfs::LockOwner, public std::enable_shared_from_this<SimLeaseClient> {
 public:
  static std::shared_ptr<SimLeaseClient> begin(SimHost& host, const SimTransaction& transaction);
  SimLeaseClient(SimHost& host, const SimTransaction& transaction);

  // Returns ok, kUnknown or a certain failure, and nothing while the transaction runs.
  [[nodiscard]] std::optional<Code> outcome() const { return outcome_; }
  // Returns its entry if it has succeeded. Without changes, that is the entry which it has read.
  [[nodiscard]] Index index() const { return index_; }
  // True once it has had the write lock.
  [[nodiscard]] bool has_run() const { return change_.transaction != 0; }
  [[nodiscard]] SimHost& host() const { return host_; }

  // Called once, right before the COMMIT. A scenario injects its fault here.
  std::function<void()> before_commit;

 private:
  using Kind = SimTransaction::Kind;
  using Step = void (SimLeaseClient::*)();

  [[nodiscard]] Micros now() const { return world_.timeline.now(); }
  // Returns the process in which the transaction began, or null if that has ended.
  [[nodiscard]] SimProcess* process() const;
  // Continues with `then` when `condition` is true, or at `deadline`. Nothing happens while the host is paused.
  void wait(std::function<bool()> condition, Micros deadline, Step then, Micros waited = 0);
  void pause(Micros duration, Step then);

  // --- the write lock ---
  void lock();
  bool has_lock();
  void unlock();
  void request_grant();
  void request_lease();
  void catch_up();
  bool adopt_tip();
  void claim();
  void cancel_lease();
  void run();

  // --- the COMMIT ---
  void commit();
  void commit_here();
  void handle_own_outcome();
  bool send_proposal();
  void hand_back_lease();
  [[nodiscard]] bool is_committed() const { return waiter_ != nullptr && waiter_->mark.index != 0; }
  bool is_retry_due();
  void retry_proposal();
  void commit_pages();
  void send_pages();
  void attempt();
  void handle_outcome();
  void finish_attempt(const vfs::CommitAttempt& attempt);
  void lease_again();
  void finish(Result<Index> outcome);
  void await_readers();

  // --- the COMMIT without changes ---
  [[nodiscard]] bool is_confirmed_by_read_lease();
  void commit_unchanged();
  void pass_lock_on();
  void await_base();
  void await_release();
  void finish_unchanged();

  SimHost& host_;
  World& world_;
  const SimTransaction transaction_;
  Micros deadline_;
  uint64_t generation_ = 0;  // of the process
  Term term_ = 0;            // in which its own node led when it began to write, or 0
  vfs::CommitMark base_;
  Micros ran_at_ = 0;
  bool is_released_ = false;  // true when a COMMIT without changes may return
  Index acked_before_ = 0;
  SimLeaseServer::Change change_;  // without a transaction before it has run
  std::shared_ptr<SimLease> lease_;
  std::weak_ptr<SimLease> proposed_under_;
  SimLink::Handle link_;  // of the proposal, or of an attempt
  Index applied_at_grant_ = 0;
  ProposalId proposal_ = 0;
  std::shared_ptr<vfs::ProposalWaiter> waiter_;
  vfs::CommitRetry retry_;
  std::optional<Result<Index>> reply_;
  std::optional<Code> outcome_;
  Index index_ = 0;
};

}  // namespace dqlite::raft::sim
