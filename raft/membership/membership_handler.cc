#include "raft/membership/membership_handler.h"

#include "codec/base/text/lists.h"
#include "raft/membership/peer_links.h"

namespace dqlite::raft {

void MembershipHandler::handle(net::ConnectionId from, const net::MemberRequest& request) {
  const Asker asker{from, request.request_id};
  if (core_.role() != Role::kLeader) return refer_to_leader(asker);
  if (request.change.action == MemberAction::kRaiseFeatureLevel)
    return raise_feature_level(asker, request.change.feature_level);
  const Result<NodeId> id = resolve(request.change);
  if (!id) return refuse(asker, id.status());
  if (request.change.action == MemberAction::kTransfer) return transfer(asker, *id);
  if (request.change.action == MemberAction::kYieldVote) return yield_vote(asker, *id);
  change(asker, *id, request.change);
}

// Returns the id of the member that the change names, or 0 for a transfer to any member.
Result<NodeId> MembershipHandler::resolve(const MemberChange& change) const {
  const Configuration& configuration = core_.configuration();
  if (change.id == 0 && change.address.empty()) {
    if (change.action == MemberAction::kTransfer) return NodeId{0};
    return Status(Code::kInvalid, "no member specified: give a member's id or address; the members are " +
                                      text(configuration));
  }
  for (const Member& member : configuration.members) {
    if (change.id != 0 ? member.id == change.id : member.address == change.address) return member.id;
  }
  return Status(Code::kNotFound, "there is no member " +
                                     (change.id != 0 ? std::to_string(change.id) : "at " + change.address) +
                                     "; the members are " + text(configuration));
}

// --- answers ---

void MembershipHandler::answer(const Asker& asker, const net::MemberReply& reply) {
  if (asker.from == 0) return answer_here_(reply);
  network_.reply(asker.from, reply);
}

void MembershipHandler::refuse(const Asker& asker, const Status& reason) {
  net::MemberReply reply;
  reply.request_id = asker.request_id;
  reply.status = reason;
  answer(asker, reply);
}

void MembershipHandler::succeed(const Asker& asker, Index index) {
  net::MemberReply reply;
  reply.request_id = asker.request_id;
  reply.index = index;
  reply.leader = core_.leader();
  if (const auto leader = known_leader(core_, network_)) reply.leader_address = leader->address;
  reply.member_count = static_cast<uint32_t>(core_.configuration().members.size());
  answer(asker, reply);
}

void MembershipHandler::refer_to_leader(const Asker& asker) {
  net::MemberReply reply;
  reply.request_id = asker.request_id;
  const std::optional<Member> leader = known_leader(core_, network_);
  if (!leader || leader->id == core_.self()) {
    reply.status = {Code::kNoQuorum,
                    "no leader is known: a majority of the cluster's voters (a quorum) must be running "
                    "and reachable"};
  } else {
    reply.status = {Code::kNotLeader, text(*leader) + " is the leader"};
    reply.leader = leader->id;
    reply.leader_address = leader->address;
  }
  answer(asker, reply);
}

void MembershipHandler::answer_committed() {
  std::erase_if(waiting_, [this](const Waiting& each) {
    if (core_.commit_index() >= each.entry.index) {
      // A leader that removed itself leads no more, and the entry may be another leader's by now.
      const Result<LogStart> there = core_.log_start_at(each.entry.index);
      const bool is_same = core_.term() == each.term || (there && there->last == each.entry);
      if (is_same) {
        succeed(each.asker, each.entry.index);
        return true;
      }
    } else if (core_.role() == Role::kLeader && core_.term() == each.term) {
      return false;
    }
    refuse(each.asker,
           {Code::kUnknown, "the leader lost leadership before the membership change was committed"});
    return true;
  });
}

// --- transfer ---

bool MembershipHandler::may_move_only_vote() const {
  return targets_.voters == 1 || lacks_third_member(replicas_.other_members(), targets_);
}

// Returns the other one of two voters if the role policy would leave only one, and otherwise 0.
NodeId MembershipHandler::unwanted_second_voter() const {
  if (core_.configuration().voter_count() != 2 || !may_move_only_vote()) return 0;

  NodeId other = 0;
  for (const Member& member : core_.configuration().members) {
    if (member.role != MemberRole::kVoter) continue;
    if (member.pinned) return 0;
    if (member.id != core_.self()) other = member.id;
  }

  const bool is_unwanted =
      targets_.voters == 1 || has_unfinished_vote_move(replicas_.other_members(), targets_);
  return is_unwanted ? other : 0;
}

// Does before the answer to a transfer what the policy would do within a second, because the caller may stop the follower
// next. If the core refuses, the policy or the next request tries again.
void MembershipHandler::demote_second_voter(NodeId id) {
  if (core_.role() == Role::kLeader && id != 0) (void)core_.change_role(id, MemberRole::kStandby);
}

void MembershipHandler::transfer(const Asker& asker, NodeId target) {
  if (target == core_.self()) return finish_transfer(asker, unwanted_second_voter());

  if (Status refusal = check_target(target); !refusal.is_ok()) return refuse(asker, refusal);
  if (transfer_runs_ && transfer_target_ != target) {
    return refuse(asker, {Code::kBusy, "a leadership transfer is already in progress"});
  }

  // The transfer begins in the same step, so that the role policy cannot take the new vote back.
  if (target != 0 && !core_.configuration().is_voter(target)) {
    const Result<Index> shared = core_.share_only_vote(target);
    if (!shared) return refuse(asker, shared.status());
  }

  transfer_askers_.push_back(asker);
  if (std::exchange(transfer_runs_, true)) return;
  transfer_target_ = target;
  core_.transfer(target);
}

// Answers once the target leads. The caller may turn the former leader off next, so the cluster must not need its vote.
void MembershipHandler::finish_transfer(const Asker& asker, NodeId second_voter) {
  demote_second_voter(second_voter);
  const bool is_demoting =
      core_.configuration().voter_count() == 1 && core_.committed_configuration().voter_count() == 2;
  if (second_voter == 0 && !is_demoting) return succeed(asker, 0);

  refuse(asker, {Code::kBusy,
                 "leadership was transferred, but the former leader still votes; keep both members running"});
}

Status MembershipHandler::check_role_of_target(const Member& target) const {
  if (target.role == MemberRole::kVoter) return Status::ok();

  const bool has_only_vote = core_.configuration().voter_count() == 1;
  const bool may_vote =
      target.role == MemberRole::kStandby && !target.pinned && !replicas_.settings_of(target).is_standby;
  if (has_only_vote && may_vote && may_move_only_vote()) return Status::ok();

  std::string remedy = "promote it first with dqlite_role(" + std::to_string(target.id) + ", 'voter')";
  if (has_only_vote)
    remedy += "; to make it the only voter, continue with dqlite_role(" + std::to_string(core_.self()) +
              ", 'standby')";
  return {Code::kRefused, formatted("{} is a {} and cannot become the leader; {}", text(target),
                                    role_name(target.role), remedy)};
}

Status MembershipHandler::check_target(NodeId target) const {
  const Configuration& configuration = core_.configuration();
  if (target == 0) {
    for (const Member& member : configuration.members) {
      if (member.role == MemberRole::kVoter && member.id != core_.self() && core_.is_in_contact(member.id))
        return Status::ok();
    }
    if (configuration.voter_count() > 1)
      return {Code::kBusy, "cannot transfer leadership: no other voter is reachable"};
    return {Code::kRefused,
            "cannot transfer leadership: no other member is a voter; add a member with "
            "dqlite_join(), or promote one with dqlite_role(id, 'voter')"};
  }
  const Member& member = *configuration.find(target);
  DQLITE_TRY(check_role_of_target(member));
  if (core_.is_in_contact(target)) return Status::ok();
  for (const PeerStatus& peer : core_.peers()) {
    if (peer.member.id != target) continue;
    // A leader that was just elected may not have heard of that member yet.
    return {peer.ticks_since_contact < 0 ? Code::kBusy : Code::kRefused,
            text(member) + " is not responding; leadership was not transferred"};
  }
  return Status::ok();
}

void MembershipHandler::transfer_ended(const Status& outcome) {
  if (std::exchange(hands_over_first_, false) && !outcome) failed_handover_term_ = core_.term();
  transfer_runs_ = false;
  std::vector<Asker> askers;
  askers.swap(transfer_askers_);
  if (!askers.empty()) demote_second_voter(unwanted_second_voter());
  for (const Asker& asker : askers) {
    if (outcome && transfer_target_ != 0) {
      finish_transfer(asker, unwanted_second_voter());
    } else if (outcome) {
      succeed(asker, 0);
    } else if (core_.role() == Role::kLeader && outcome.code() == Code::kTimeout) {
      refuse(asker, {Code::kTimeout, outcome.message() + "; the leader is unchanged"});
    } else {
      const bool is_final = failure_class(outcome.code()) == FailureClass::kCaller;
      refuse(asker, is_final ? outcome : Status(Code::kBusy, outcome.message()));
    }
  }
}

void MembershipHandler::hand_over() {
  if (std::exchange(transfer_runs_, true)) return;
  transfer_target_ = 0;
  core_.transfer(0);
}

// --- feature level ---

void MembershipHandler::raise_feature_level(const Asker& asker, uint32_t level) {
  if (level > core_.configuration().feature_level) {
    if (Status refusal = levels_.check_all(level); !refusal.is_ok()) return refuse(asker, refusal);
  }
  const Result<Index> raised = core_.raise_feature_level(level);
  if (!raised) return refuse(asker, raised.status());
  waiting_.push_back({asker, {*raised, core_.term()}, core_.term()});
}

// --- removal and roles ---

void MembershipHandler::change(const Asker& asker, NodeId id, const MemberChange& wanted) {
  const bool removes = wanted.action == MemberAction::kRemove;
  const bool loses_vote =
      core_.configuration().is_voter(id) && (removes || wanted.role != MemberRole::kVoter);
  if (removes && id == core_.self()) {
    if (Status refusal = promote_successor(); !refusal.is_ok()) return refuse(asker, refusal);
  }
  if (loses_vote) {
    if (Status refusal = check_majority_without(id); !refusal.is_ok()) return refuse(asker, refusal);
    if (!core_.majority_answers_without(id))
      return refuse(asker, {Code::kBusy, "checking whether the other voters are reachable"});
    if (id == core_.self()) {
      if (Status refusal = hand_over_first(); !refusal.is_ok()) return refuse(asker, refusal);
    }
  }
  const Result<Index> changed =
      removes ? core_.remove_member(id, replicas_.ids()) : core_.change_role(id, wanted.role, true);
  if (!changed) return refuse(asker, changed.status());
  const Member* member = core_.configuration().find(id);
  if (!removes && wanted.role == MemberRole::kVoter && member->role != MemberRole::kVoter) {
    return refuse(
        asker, {Code::kBusy, text(*member) + " becomes a voter automatically as soon as it has caught up"});
  }
  waiting_.push_back({asker, {*changed, core_.term()}, core_.term()});
}

void MembershipHandler::yield_vote(const Asker& asker, NodeId id) {
  const Status yielded = roles_.judge_leaving(id);
  if (!yielded.is_ok()) return refuse(asker, yielded);
  succeed(asker, core_.committed_configuration_index());
}

// Refuses a change to which the living members could no longer agree.
Status MembershipHandler::check_majority_without(NodeId id) const {
  size_t voters = 0;
  size_t living = 0;
  std::string silent;
  for (const Member& member : core_.configuration().members) {
    if (member.role != MemberRole::kVoter || member.id == id) continue;
    voters++;
    if (core_.is_in_contact(member.id)) {
      living++;
    } else {
      base::append_item(silent, text(member));
    }
  }
  if (voters == 0 || living > voters / 2) return Status::ok();
  return {Code::kNoQuorum,
          formatted("the cluster would lose its quorum: without member {}, only {} of {} voters would be "
                    "reachable; start {}, or remove the unreachable voters first",
                    id, living, voters, silent)};
}

// Gives the standby of a cluster of two its vote, so that the leader can leave. The role is pinned, or the
// core would wait for a third voter. Ok if there is no such standby.
Status MembershipHandler::promote_successor() {
  const std::vector<Member> members = replicas_.other_members();
  if (members.size() != 2) return Status::ok();
  const Member& other = members[members[0].id == core_.self() ? 1 : 0];
  if (other.role != MemberRole::kStandby || (other.pinned && !other.promote)) return Status::ok();
  if (!core_.is_in_contact(other.id)) {
    return {Code::kNoQuorum, "the only voter cannot be removed: " + text(other) +
                                 ", which would replace it, is not responding; start that member"};
  }
  const Result<Index> promoted = core_.change_role(other.id, MemberRole::kVoter, true);
  return promoted ? Status(Code::kBusy, text(other) + " must first become a voter") : promoted.status();
}

// Hands leadership over before this leader loses its vote, or the transactions under way would be lost with
// it (M8). The next leader makes the change, unless no member takes over.
Status MembershipHandler::hand_over_first() {
  if (core_.configuration().voter_count() < 2 || failed_handover_term_ == core_.term()) return Status::ok();
  hands_over_first_ = true;
  hand_over();
  return {Code::kBusy, "leadership must be transferred first"};
}

}  // namespace dqlite::raft
