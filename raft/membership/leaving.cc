#include "raft/membership/leaving.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {
namespace {

// These two count election timeouts. With fewer, a split vote or a lost message would end the stop's wait.
constexpr int kTimeoutsForVerdict = 8;
constexpr int kTimeoutsForTransfer = 3;
// A holder that was told to stop together with this member says so within this time, also to a new leader.
constexpr std::chrono::seconds kHolderNoticeTime{1};

}  // namespace

Leaving::Leaving(const Parts& parts)
    : parts_(parts),
      began_at_(parts.loop.now()),
      jobs_(parts.locks.finished_jobs()),
      answered_at_(began_at_) {}

void Leaving::await(LeaveStep step, Deadline until, StatusCompletion completion) {
  step_ = std::max(step_, step);
  waiter_ = std::move(completion);
  waiter_until_ = until;
}

void Leaving::fail_all(const Status& reason) {
  if (waiter_ != nullptr) std::exchange(waiter_, nullptr)->complete(reason);
}

void Leaving::tick() {
  tell_leader();
  watch_locks();
}

void Leaving::advance() {
  if (leads() || parts_.core.leader() != told_leader_) tell_leader();

  const Deadline now = parts_.loop.now();
  obstacle_ = next_obstacle();
  if (waiter_ == nullptr || (!obstacle_.empty() && now < waiter_until_)) return;

  const Status outcome = obstacle_.empty() ? Status::ok() : Status(Code::kBusy, obstacle_);
  std::exchange(waiter_, nullptr)->complete(outcome);
}

// --- the leader's verdict ---

void Leaving::tell_leader() {
  const NodeId self = parts_.core.self();
  const NodeId leader = parts_.core.leader();
  const NodeId former = std::exchange(told_leader_, leader);

  // A follower's permission to go outlasts the leader that has given it. A leader's own does not cover its vote.
  if (former != leader && (former == self || (verdict_ && !verdict_->is_ok()))) verdict_.reset();
  if (leader == 0) return;
  if (leader == self) return take_verdict(parts_.roles.judge_leaving(self));

  // An older leader takes the vote of every member that asks.
  const net::PeerFeatures features = parts_.handshake.features_of(leader);
  if (!features.knows_leaving && !(features.takes_yielded_votes && parts_.roles.may_yield_own_vote()))
    return take_verdict(Status::ok());

  parts_.network.send_member_request(leader, {kRequestId, {MemberAction::kYieldVote, self, ""}});
}

void Leaving::handle_reply(NodeId from, const Status& verdict) {
  const Code code = verdict.code();
  if (from != parts_.core.leader() || code == Code::kNotLeader || code == Code::kNoQuorum) return;

  // An older leader sets no limit to its kBusy, and does not know whom the majority needs.
  if (parts_.handshake.features_of(from).knows_leaving) return take_verdict(verdict);
  if (code != Code::kBusy) take_verdict(Status::ok());
}

void Leaving::take_verdict(const Status& verdict) {
  answered_at_ = parts_.loop.now();
  const bool is_new = !verdict_ || verdict_->code() != verdict.code();
  if (is_new) awaits_locks_until_ = answered_at_ + kHolderNoticeTime;
  verdict_ = verdict;
}

// True if a leader might ask this member to stay.
bool Leaving::has_duties() const {
  const Configuration& members = parts_.core.configuration();
  const NodeId self = parts_.core.self();
  if (members.members.size() == 1) return false;
  if (members.is_voter(self) != parts_.core.committed_configuration().is_voter(self)) return true;

  return members.is_voter(self) &&
         (parts_.roles.has_spare_votes() || !members.locks.empty() || !jobs_.empty());
}

// The last guest of a machine starts the node only to stop it, and so has no connections yet.
bool Leaving::may_be_reachable(NodeId id) const {
  if (id == parts_.core.self() || parts_.network.answers(id)) return true;
  return parts_.network.link_failure(id).is_ok() && parts_.loop.now() < began_at_ + parts_.election_timeout;
}

bool Leaving::may_get_verdict() const {
  const Clock::duration silence = parts_.loop.now() - answered_at_;
  if (!has_duties())
    return told_leader_ != 0 && may_be_reachable(told_leader_) && silence < parts_.election_timeout;

  const Configuration& members = parts_.core.configuration();
  const auto reachable = std::ranges::count_if(members.members, [this](const Member& member) {
    return member.role == MemberRole::kVoter && may_be_reachable(member.id);
  });
  const bool may_have_leader =
      parts_.network.answers(told_leader_) || std::cmp_greater_equal(reachable, members.quorum());
  return may_have_leader && silence < kTimeoutsForVerdict * parts_.election_timeout;
}

// --- the decision ---

std::string Leaving::next_obstacle() {
  const bool may_wait = parts_.loop.now() < began_at_ + kLeaveTime && may_get_verdict();
  if (may_wait && verdict_ && verdict_->code() == Code::kBusy) return verdict_->message();
  if (step_ == LeaveStep::kHandOver && hand_over()) return "leadership is being transferred";
  if (!may_wait) return {};

  if (!verdict_) return "no leader has answered yet";
  if (awaits_locks()) return "a program under --single needs this node's vote until it has exited";
  return {};
}

// Returns true while a transfer is under way, which needs this member's vote.
bool Leaving::hand_over() {
  const Deadline now = parts_.loop.now();
  if (transfers_until_ && now >= *transfers_until_) return false;
  if (!leads()) return successor_ != 0 && may_be_reachable(successor_);

  // A successor that is leaving too still serves the last writes of a holder.
  const auto is_suitable = [this](NodeId id) {
    return id != 0 && (parts_.roles.is_staying(id) || awaits_locks());
  };
  if (is_suitable(successor_)) return true;

  const NodeId next = parts_.core.best_successor();
  if (!is_suitable(next) && !parts_.roles.expects_successor()) return false;

  if (!transfers_until_) transfers_until_ = now + kTimeoutsForTransfer * parts_.election_timeout;
  if (is_suitable(next)) parts_.core.transfer(successor_ = next);
  return true;
}

// --- locks ---

bool Leaving::awaits_locks() const {
  if (!verdict_ || verdict_->code() != Code::kRefused) return false;

  const bool is_held =
      !parts_.core.configuration().locks.empty() || !parts_.core.committed_configuration().locks.empty();
  return (is_held || !jobs_.empty()) && parts_.loop.now() < awaits_locks_until_;
}

void Leaving::watch_locks() {
  if (!verdict_ || verdict_->code() != Code::kRefused) return;

  parts_.locks.refresh();
  const bool is_busy = std::ranges::any_of(parts_.locks.status(), [this](const LockStatus& lock) {
    return lock.view.is_stopping || jobs_.contains(lock.view.name);
  });
  if (is_busy) awaits_locks_until_ = parts_.loop.now() + kHolderNoticeTime;
}

}  // namespace dqlite::raft
