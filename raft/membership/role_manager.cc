#include "raft/membership/role_manager.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {
namespace {

constexpr uint64_t kIntervalMs = 1000;
// No vote moves for this long after a first notice, because all members may be stopping together.
constexpr uint64_t kNoticeGatherMs = 150;
// A member repeats its notice until it exits. Afterwards it is treated like a member that has crashed.
constexpr uint64_t kNoticeHoldsMs = 2000;
// Limits a stop's wait for a silent member, and for a move that the majority does not depend on.
constexpr uint64_t kOptionalWaitMs = 2000;

bool may_be_promoted(const Member& member) {
  return member.role == MemberRole::kStandby && !member.pinned;
}

bool has_majority(const std::vector<MemberHealth>& members, auto counts) {
  int balance = 0;
  for (const MemberHealth& each : members) {
    if (each.member.role == MemberRole::kVoter) balance += std::invoke(counts, each) ? 1 : -1;
  }
  return balance > 0;
}

Status still_needed() {
  return {Code::kRefused, "no standby can take the vote"};
}

bool is_changing_voters(const Core& core) {
  return core.configuration().voter_count() != core.committed_configuration().voter_count();
}

}  // namespace

// Returns true if this node leads.
bool RoleManager::follow_leadership() {
  const bool leads = core_.role() == Role::kLeader;
  if (leads && term_ == core_.term()) return true;

  leaving_.clear();
  if (!leads) return false;
  term_ = core_.term();
  elected_ms_ = now_ms_;
  answers_since_.clear();
  return true;
}

void RoleManager::tick(bool awaits_second_voter) {
  now_ms_ += static_cast<uint64_t>(options_.tick_ms);

  // The caller's flag lags behind the configuration, and must not take a vote away.
  const bool needs_second = awaits_second_voter && core_.configuration().voter_count() == 1;
  RoleTargets targets = options_.roles;
  if (needs_second) targets.voters = 2;
  core_.set_max_voters(targets.voters);
  if (!follow_leadership()) return;

  std::erase_if(leaving_, [this](const auto& each) {
    const Member* member = core_.configuration().find(each.first);
    return member == nullptr || handshake_.boot_counter_of(member->instance) != each.second.boot_counter ||
           now_ms_ > each.second.last_ms + kNoticeHoldsMs;
  });
  const std::vector<MemberHealth> members = describe_all();
  for (const MemberHealth& each : members) {
    core_.set_weight(each.member.id, each.weight);
    core_.set_leaving(each.member.id, each.is_leaving);
    // A member with a full disk, or one that is catching up, would lead no better than a slow one.
    core_.set_slow(each.member.id, each.has_trouble || delays_commits_(each.member.id));
  }

  // No commit succeeds until the second member votes, so that change does not wait for the interval.
  if (needs_second || now_ms_ >= next_ms_) change_next_role(members, targets);
}

void RoleManager::advance() {
  if (leaving_.empty() || !follow_leadership()) return;

  const std::vector<MemberHealth> members = describe_all();
  if (!vote_moves(members, options_.roles).empty()) change_next_role(members, options_.roles);
}

void RoleManager::change_next_role(const std::vector<MemberHealth>& members, const RoleTargets& targets) {
  if (now_ms_ < moves_from_ms_) return;

  const std::optional<RoleChange> change = next_role_change(members, targets);
  if (!change) {
    next_ms_ = now_ms_ + std::min(kIntervalMs, options_.roles.grace_ms);
    return;
  }
  const bool takes_vote = core_.configuration().is_voter(change->id) && change->role != MemberRole::kVoter;
  if (takes_vote && !core_.majority_answers_without(change->id)) return;
  const Member& member = *core_.configuration().find(change->id);
  const bool is_standby = replicas_.settings_of(member).is_standby;
  // A replica that an operator has promoted must not become a replica again, and then be removed, because it was down.
  const bool keeps_claim = is_standby && member.pinned;
  // The core refuses while another change is under way: the next tick decides anew.
  (void)(keeps_claim ? core_.demote_until_caught_up(change->id)
                     : core_.change_role(change->id, change->role, is_standby));
}

// --- members that stop ---

Status RoleManager::judge_leaving(NodeId id) {
  const Configuration& configuration = core_.configuration();
  const Member* member = configuration.find(id);
  if (!follow_leadership() || member == nullptr) return Status::ok();

  if (leaving_.empty()) moves_from_ms_ = now_ms_ + kNoticeGatherMs;
  Notice& notice =
      leaving_.try_emplace(id, Notice{handshake_.boot_counter_of(member->instance), now_ms_}).first->second;
  notice.last_ms = now_ms_;
  notice.is_waiting = false;
  core_.set_leaving(id, true);
  if (!configuration.is_voter(id) && !core_.committed_configuration().is_voter(id)) return Status::ok();

  const std::vector<MemberHealth> members = describe_all();
  if (!has_majority(members, &MemberHealth::may_be_running))
    return has_staying_holder() ? still_needed() : Status::ok();

  const bool is_needed = !has_majority(members, &MemberHealth::is_staying);
  // The previous leader may have let another voter go already.
  if (!is_needed && configuration.has_service_locks() && has_unheard_voter())
    return {Code::kBusy, "the new leader has not heard from all voters yet"};

  const bool may_wait = is_needed || now_ms_ < notice.first_ms + kOptionalWaitMs;
  notice.is_waiting = is_changing_voters(core_) || (may_wait && awaits_moves(id, members));
  if (notice.is_waiting) return {Code::kBusy, "standbys are taking the votes of the members that stop"};

  const bool is_anybody_staying =
      has_staying_holder() || std::ranges::any_of(members, &MemberHealth::is_staying);
  return is_needed && is_anybody_staying ? still_needed() : Status::ok();
}

bool RoleManager::has_staying_holder() const {
  return std::ranges::any_of(core_.configuration().locks, [this](const HeldLock& lock) {
    return lock.is_of_service() && lock.member != core_.self() && !leaving_.contains(lock.member);
  });
}

bool RoleManager::awaits_moves(NodeId id, const std::vector<MemberHealth>& members) const {
  const std::vector<VoteMove> moves = vote_moves(members, options_.roles);
  if (id != core_.self()) return !moves.empty();

  // The next leader moves this node's own vote.
  if (!moves.empty()) return moves.size() > 1 || moves.front().from != id;

  // A follower that has not heard the end of its wait would wait for an election.
  return std::ranges::any_of(members, [this](const MemberHealth& each) {
    return each.is_leaving && each.may_be_running && leaving_.at(each.member.id).is_waiting;
  });
}

std::set<NodeId> RoleManager::leaving_members() const {
  std::set<NodeId> members;
  for (const auto& [id, notice] : leaving_) members.insert(id);
  return members;
}

bool RoleManager::is_staying(NodeId id) const {
  return !leaving_.contains(id) && std::ranges::any_of(core_.peers(), [&](const PeerStatus& peer) {
    return peer.member.id == id && may_be_running(peer);
  });
}

bool RoleManager::has_unheard_voter() const {
  return std::ranges::any_of(core_.peers(), [this](const PeerStatus& peer) {
    return peer.member.role == MemberRole::kVoter && peer.ticks_since_contact < 0 &&
           is_staying(peer.member.id);
  });
}

// The only voter keeps its vote, because it must be able to start alone again.
bool RoleManager::has_spare_votes() const {
  const Configuration& members = core_.configuration();
  if (members.voter_count() == 1) return false;
  return members.voter_count() > options_.roles.voters ||
         std::ranges::any_of(members.members, may_be_promoted);
}

bool RoleManager::may_yield_own_vote() const {
  const Configuration& members = core_.configuration();
  const Member* self = members.find(core_.self());
  if (self == nullptr || self->pinned || !has_spare_votes()) return false;
  if (self->role != MemberRole::kVoter) return core_.committed_configuration().is_voter(self->id);

  const auto weight_of = [this](NodeId id) {
    return handshake_.placement_of(id).value_or(Placement{}).weight;
  };
  const uint64_t max_weight = max_successor_weight(weight_of(self->id), options_.replica);
  return members.voter_count() > options_.roles.voters ||
         std::ranges::any_of(members.members, [&](const Member& each) {
           return may_be_promoted(each) && weight_of(each.id) <= max_weight;
         });
}

// --- what the leader knows ---

// A member may not have connected to a leader that was just elected.
bool RoleManager::may_be_running(const PeerStatus& peer) const {
  if (peer.is_leader) return true;
  if (handshake_.is_heard(peer.member)) return silent_ms(peer) < kOptionalWaitMs;

  return peer.ticks_since_contact < 0 && network_.link_failure(peer.member.id).is_ok() &&
         std::cmp_less(silent_ms(peer), options_.election_ticks * options_.tick_ms);
}

std::vector<MemberHealth> RoleManager::describe_all() {
  std::vector<MemberHealth> members;
  for (const PeerStatus& peer : core_.peers()) members.push_back(describe(peer));
  return members;
}

// Time since a member's last answer. A member that has not answered this leader yet is silent since the
// election.
uint64_t RoleManager::silent_ms(const PeerStatus& peer) const {
  return peer.ticks_since_contact < 0
             ? now_ms_ - elected_ms_
             : static_cast<uint64_t>(peer.ticks_since_contact) * static_cast<uint64_t>(options_.tick_ms);
}

uint64_t RoleManager::silent_ms(NodeId id) const {
  if (core_.role() != Role::kLeader || term_ != core_.term()) return 0;
  for (const PeerStatus& peer : core_.peers()) {
    if (peer.member.id == id) return silent_ms(peer);
  }
  return 0;
}

MemberHealth RoleManager::describe(const PeerStatus& peer) {
  MemberHealth member;
  member.member = peer.member;
  member.is_leader = peer.is_leader;
  // A member that has just exited is still in contact, but its connection is closed.
  member.is_caught_up = peer.is_caught_up && handshake_.is_heard(peer.member);
  member.answers = core_.is_in_contact(peer.member.id);
  member.silent_ms = silent_ms(peer);
  member.is_leaving = leaving_.contains(peer.member.id);
  member.may_be_running = may_be_running(peer);
  if (member.answers) {
    member.steady_ms = now_ms_ - answers_since_.try_emplace(peer.member.id, now_ms_).first->second;
  } else {
    answers_since_.erase(peer.member.id);
  }
  const Placement placement = handshake_.placement_of(peer.member.id).value_or(Placement{});
  member.failure_domain = placement.failure_domain;
  member.weight = placement.weight;
  member.replica = replicas_.settings_of(peer.member);
  member.has_trouble = has_trouble_(peer.member.id);
  return member;
}

}  // namespace dqlite::raft
