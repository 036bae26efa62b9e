// The state of a member that is stopping cleanly. It decides when the member may take the next step of its stop.
//
//   1. The member tells the leader first, and repeats that with each tick. The leader then prefers other members for
//      leadership, votes and locks, and answers whether the member may go (RoleManager::judge_leaving).
//   2. A leader has the votes of the other leaving members moved, and then transfers leadership to a member that stays. Once it
//      serves no more writes, it transfers as soon as such a member votes.
//   3. A member that the majority needs stays until those changes are committed, until a holder that is stopping has released
//      its lock, and until the launchers that wait for a job of this machine have had their turn.
//   4. Nobody waits for a leader that cannot be elected, or longer than kLeaveTime.
//
// A member that goes too early has the effect of a crash, so none of these times affects safety. Loop thread.
#pragma once

#include <optional>
#include <string>

#include "raft/locks/lock_client.h"
#include "raft/membership/role_manager.h"

namespace dqlite::raft {

class Leaving {
 public:
  // Must be shorter than the time that the supervisor of dqlite-run gives its node process.
  static constexpr std::chrono::seconds kLeaveTime{25};
  // The ID of every notice. MemberClient never uses it.
  static constexpr uint64_t kRequestId = 0;

  struct Parts {
    Core& core;
    net::Network& network;
    const EventLoop& loop;
    RoleManager& roles;
    LockClient& locks;
    Clock::duration election_timeout;
    bool has_just_started;  // true if this process has not caught up with a leader yet
  };

  explicit Leaving(const Parts& parts);

  // Completes `completion` with ok when the step is done, or at `until` with kBusy and the cause of the wait.
  void await(LeaveStep step, Deadline until, StatusCompletion completion);
  void handle_reply(NodeId from, const Status& verdict);
  void transfer_ended() { successor_ = 0; }
  void tick();
  // Called in each iteration, before the core's output is taken.
  void advance();
  void fail_all(const Status& reason);

  // False once the node has stopped serving the writes of other members.
  [[nodiscard]] bool may_lead() const { return step_ == LeaveStep::kServe; }
  // Returns what the stop waits for, or an empty text.
  [[nodiscard]] const std::string& obstacle() const { return obstacle_; }

 private:
  void tell_leader();
  void take_verdict(const Status& verdict);
  std::string next_obstacle();
  bool hand_over();
  void watch_locks();

  [[nodiscard]] bool leads() const { return parts_.core.role() == Role::kLeader; }
  [[nodiscard]] bool has_duties() const;
  [[nodiscard]] bool may_be_reachable(NodeId id) const;
  [[nodiscard]] bool may_have_leader() const;
  [[nodiscard]] bool may_get_verdict() const;
  [[nodiscard]] Clock::duration retry_time() const;
  [[nodiscard]] bool awaits_locks() const;

  const Parts parts_;
  const Deadline began_at_;
  const std::set<std::string> jobs_;  // see LockClient::finished_jobs
  LeaveStep step_ = LeaveStep::kServe;
  StatusCompletion waiter_;
  Deadline waiter_until_{};
  std::string obstacle_;

  NodeId told_leader_ = 0;
  Index told_at_commit_ = 0;
  std::optional<Status> verdict_;
  Deadline answered_at_;
  Deadline awaits_locks_until_{};

  NodeId successor_ = 0;  // of the running transfer
  std::optional<Deadline> transfers_until_;
};

}  // namespace dqlite::raft
