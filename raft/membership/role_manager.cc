#include "raft/membership/role_manager.h"

#include <algorithm>
#include <utility>

namespace dqlite::raft {
namespace {

constexpr uint64_t kIntervalMs = 1000;

bool may_be_promoted(const Member& member) {
  return member.role == MemberRole::kStandby && !member.pinned;
}

}  // namespace

void RoleManager::tick(bool expects_joiner) {
  now_ms_ += static_cast<uint64_t>(options_.tick_ms);
  if (core_.role() != Role::kLeader) return;
  if (term_ != core_.term()) {
    term_ = core_.term();
    elected_ms_ = now_ms_;
    answers_since_.clear();
  }
  std::erase_if(exiting_, [this](const auto& start) {
    const Member* member = core_.configuration().find(start.first);
    return member == nullptr || handshake_.boot_counter_of(member->instance) != start.second;
  });
  std::vector<MemberHealth> members;
  for (const PeerStatus& peer : core_.peers()) members.push_back(describe(peer));
  for (const MemberHealth& each : members) core_.set_weight(each.member.id, each.weight);
  if (now_ms_ < next_ms_) return;
  if (expects_joiner && has_unwanted_second_voter(replicas_.other_members(), options_.roles)) return;
  const std::optional<RoleChange> change = next_role_change(members, options_.roles);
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

// The only voter keeps its vote, because it must be able to start alone again.
bool RoleManager::may_yield_own_vote() const {
  const Configuration& members = core_.configuration();
  if (!members.is_voter(core_.self()) || members.find(core_.self())->pinned || members.voter_count() == 1)
    return false;

  return members.voter_count() > options_.roles.voters ||
         std::ranges::any_of(members.members, may_be_promoted);
}

Status RoleManager::yield_vote(NodeId id) {
  const Configuration& members = core_.configuration();
  if (!members.is_voter(id) && !core_.committed_configuration().is_voter(id)) return Status::ok();
  if (id == core_.self()) return {Code::kRefused, "the leader cannot yield its vote"};

  // A standby may not have connected to a leader that was just elected.
  const auto may_take_vote = [this](const Member& each) {
    return may_be_promoted(each) && !exiting_.contains(each.id) &&
           std::cmp_less(silent_ms(each.id), options_.election_ticks * options_.tick_ms);
  };
  const bool has_successor = !members.is_voter(id) || members.voter_count() > options_.roles.voters;
  if (!has_successor && std::ranges::none_of(members.members, may_take_vote))
    return {Code::kRefused, "no standby can take the vote"};

  exiting_[id] = handshake_.boot_counter_of(members.find(id)->instance);
  next_ms_ = now_ms_;
  return {Code::kBusy, "a standby is taking the vote"};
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
  if (exiting_.contains(peer.member.id)) {
    member.is_caught_up = false;
    member.silent_ms = std::max(member.silent_ms, options_.roles.grace_ms);
  }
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
