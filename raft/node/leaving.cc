#include "raft/node/leaving.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {
namespace {

// In election timeouts: how long a member with duties waits for a verdict or a transfer. With less, a split vote or a lost message
// would end the wait.
constexpr int kRetryTimeouts = 8;
// A guest takes over from a host that has exited within this time.
constexpr std::chrono::seconds kHostChangeTime{2};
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
  const bool may_have_moved =
      verdict_ && verdict_->code() == Code::kBusy && parts_.core.commit_index() != told_at_commit_;
  if (leads() || parts_.core.leader() != told_leader_ || may_have_moved) tell_leader();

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
  told_at_commit_ = parts_.core.commit_index();

  // A follower's permission to go outlasts the leader that has given it. A leader's own does not cover its vote.
  if (former != leader && (former == self || (verdict_ && !verdict_->is_ok()))) verdict_.reset();
  if (leader == 0) return;
  if (leader == self) return take_verdict(parts_.roles.judge_leaving(self));

  parts_.network.send_member_request(leader, {kRequestId, {MemberAction::kYieldVote, self, ""}});
}

void Leaving::handle_reply(NodeId from, const Status& verdict) {
  const Code code = verdict.code();
  if (from != parts_.core.leader() || code == Code::kNotLeader || code == Code::kNoQuorum) return;

  take_verdict(verdict);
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
         (parts_.roles.has_spare_votes() || members.has_service_locks() || !jobs_.empty());
}

// The last guest of a machine starts the node only to stop it, and so has no connections yet.
bool Leaving::may_be_reachable(NodeId id) const {
  if (id == parts_.core.self() || parts_.network.answers(id)) return true;
  return parts_.network.link_failure(id).is_ok() && parts_.loop.now() < began_at_ + parts_.election_timeout;
}

bool Leaving::may_have_leader() const {
  const Configuration& members = parts_.core.configuration();
  const auto reachable = [&](MemberRole role) {
    return static_cast<size_t>(std::ranges::count_if(members.members, [&](const Member& member) {
      return member.role == role && may_be_reachable(member.id);
    }));
  };
  if (parts_.network.answers(told_leader_) || reachable(MemberRole::kVoter) >= members.quorum()) return true;

  if (parts_.roles.has_staying_holder() && parts_.loop.now() < answered_at_ + kHostChangeTime) return true;

  // The nodes of the other voters may be passing to their last guests too.
  return parts_.has_just_started && parts_.loop.now() < began_at_ + kHostChangeTime &&
         parts_.roles.may_yield_own_vote() && reachable(MemberRole::kStandby) > 0;
}

bool Leaving::may_get_verdict() const {
  if (parts_.loop.now() >= answered_at_ + retry_time()) return false;
  if (has_duties()) return may_have_leader();
  return told_leader_ != 0 && may_be_reachable(told_leader_);
}

Clock::duration Leaving::retry_time() const {
  return parts_.election_timeout * (has_duties() ? kRetryTimeouts : 1);
}

// --- the decision ---

std::string Leaving::next_obstacle() {
  if (step_ == LeaveStep::kHandOver && hand_over()) return "leadership is being transferred";
  if (parts_.loop.now() >= began_at_ + kLeaveTime || !may_get_verdict()) return {};

  if (!verdict_) return "no leader has answered yet";
  if (verdict_->code() == Code::kBusy) return verdict_->message();
  if (awaits_locks()) return "a program under --single needs this node's vote until it has exited";
  return {};
}

// Returns true while a transfer is under way, which needs this member's vote.
bool Leaving::hand_over() {
  const Deadline now = parts_.loop.now();
  const bool has_time = now < transfers_until_.value_or(Deadline::max());
  if (!leads()) return has_time && successor_ != 0 && may_be_reachable(successor_);

  // A successor that is leaving too still serves the last writes of a holder.
  const auto is_suitable = [this](NodeId id) {
    return id != 0 && (parts_.roles.is_staying(id) || awaits_locks());
  };
  if (is_suitable(successor_)) return has_time;

  const NodeId next = parts_.core.best_successor();
  if (!is_suitable(next)) {
    transfers_until_.reset();
    return parts_.roles.has_unheard_voter();
  }

  // The first attempt may take one election timeout.
  if (!transfers_until_) transfers_until_ = now + parts_.election_timeout + retry_time();
  if (!has_time) return false;

  successor_ = next;
  parts_.core.transfer(next);
  return true;
}

// --- locks ---

bool Leaving::awaits_locks() const {
  if (!verdict_ || verdict_->code() != Code::kRefused) return false;

  const bool is_held = parts_.core.configuration().has_service_locks() ||
                       parts_.core.committed_configuration().has_service_locks();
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
