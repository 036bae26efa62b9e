#include "raft/membership/member_client.h"

#include <algorithm>
#include <ranges>

#include "raft/membership/peer_links.h"

namespace dqlite::raft {

namespace {

// True if another moment, or another node, may do better.
bool may_be_asked_again(Code code) {
  return code == Code::kNotLeader || code == Code::kBusy || code == Code::kNoQuorum ||
         code == Code::kNotCommitted || code == Code::kUnknown;
}

// Returns the one member to which the only vote could move, or 0.
NodeId only_successor(const Configuration& configuration) {
  const auto may_vote = [](const Member& each) { return each.role == MemberRole::kStandby && !each.pinned; };
  if (configuration.voter_count() != 1 || std::ranges::count_if(configuration.members, may_vote) != 1)
    return 0;
  return std::ranges::find_if(configuration.members, may_vote)->id;
}

}  // namespace

void MemberClient::begin(MemberChange change, Deadline deadline, MemberCompletion completion) {
  // The id still names the member if the first request removes it and the answer is lost.
  if (change.id == 0 && !change.address.empty()) change.id = member_at(change.address);
  // The next leader is asked to complete a move of the only vote, and must not move it back.
  if (change.action == MemberAction::kTransfer && change.id == 0 && change.address.empty())
    change.id = only_successor(core_.configuration());
  if (change.action == MemberAction::kRemove && change.id == core_.self()) leaving_id_ = change.id;
  const uint64_t id = next_id_++;
  Ask& begun = asks_[id];
  begun.change = std::move(change);
  begun.deadline = deadline;
  begun.completion = std::move(completion);
  ask(id, begun);
}

// An address means the member that the status shows there. If it shows none or two, the configuration decides.
NodeId MemberClient::member_at(const std::string& address) const {
  const std::vector<Member>& members = core_.configuration().members;
  const auto found = std::ranges::count(members, address, address_of_) == 1
                         ? std::ranges::find(members, address, address_of_)
                         : std::ranges::find(members, address, &Member::address);
  return found != members.end() ? found->id : 0;
}

void MemberClient::ask(uint64_t id, Ask& ask) {
  if (ask.asked != 0) return;
  const NodeId to = next_to_ask(ask);
  if (to == 0) return;
  if (ask.leader_before == 0) ask.leader_before = core_.leader();
  net::MemberRequest request;
  request.request_id = id;
  request.change = ask.change;
  if (to != core_.self()) {
    const Status understood = check_understood(to, ask.change);
    if (understood.code() == Code::kRefused) return finish(id, understood);
    if (understood && network_.send_member_request(to, request)) ask.asked = to;
    return;
  }
  ask.asked = to;
  ask_here_(request);  // `ask` may be gone
}

// An older version would take a newer kind of request for a malformed message.
Status MemberClient::check_understood(NodeId id, const MemberChange& change) const {
  if (change.action < MemberAction::kRaiseFeatureLevel) return Status::ok();
  const Member* member = core_.configuration().find(id);
  return check_support_(member != nullptr ? *member : Member{id, 0, network_.address_of(id)}, change);
}

NodeId MemberClient::next_to_ask(const Ask& ask) {
  if (core_.leader() != 0) return core_.leader();
  if (ask.leader_before != 0 && may_have_been_handed_over(ask)) return 0;
  if (ask.hint != 0) return ask.hint;
  const std::vector<Member>& members = core_.configuration().members;
  for (size_t i = 0; i < members.size(); i++) {
    const NodeId id = members[next_member_++ % members.size()].id;
    if (id != core_.self()) return id;
  }
  return 0;
}

void MemberClient::handle_reply(NodeId from, const net::MemberReply& reply) {
  const auto found = asks_.find(reply.request_id);
  if (found == asks_.end() || found->second.asked != from) return;
  Ask& ask = found->second;
  ask.asked = 0;
  ask.hint = 0;
  if (is_reached(ask, reply)) {
    const auto count = static_cast<uint32_t>(core_.configuration().members.size());
    return finish(reply.request_id, MemberAnswer{reply.index, reply.leader, reply.leader_address,
                                                 reply.status ? reply.member_count : count});
  }
  if (!may_be_asked_again(reply.status.code())) return finish(reply.request_id, reply.status);
  if (reply.status.code() == Code::kUnknown) ask.may_have_effect = true;
  if (reply.status.code() == Code::kBusy) {
    ask.was_refused = true;
    if (ask.leader_before != 0) ask.leader_before = from;
  }
  if (reply.status.code() != Code::kNotLeader) {
    ask.last_refusal = reply.status;
    return;
  }
  ask.hint = reply.leader;
  // The leader may be missing in this node's configuration, which may be old.
  const Result<base::Address> address = base::parse_address(reply.leader_address);
  if (reply.leader != core_.self() && network_.address_of(reply.leader).empty() && address)
    network_.set_peer(reply.leader, *address);
}

// True for a transfer to any member that the leader may have begun: the member that it asked may have taken over
// late, or another one was elected. The next leader must not be asked, since it would hand leadership on, perhaps
// back to the old one.
bool MemberClient::may_have_been_handed_over(const Ask& ask) {
  return ask.change.action == MemberAction::kTransfer && ask.change.id == 0 &&
         (ask.may_have_effect || (ask.was_refused && ask.leader_before != 0));
}

// True if the change is made. An earlier request, whose answer was lost, may have made it.
bool MemberClient::is_reached(const Ask& ask, const net::MemberReply& reply) const {
  if (reply.status) return true;
  return ask.may_have_effect && ask.change.action == MemberAction::kRemove && ask.change.id != 0 &&
         reply.status.code() == Code::kNotFound;
}

void MemberClient::handle_link_lost(NodeId peer) {
  for (auto& [id, ask] : asks_) {
    if (ask.hint == peer) ask.hint = 0;
    if (ask.asked != peer) continue;
    ask.asked = 0;
    ask.may_have_effect = true;
    ask.last_refusal = {Code::kUnknown, "the connection to member " + std::to_string(peer) + " was lost"};
  }
}

void MemberClient::tick() {
  const Deadline now = loop_.now();
  const auto waiting = asks_ | std::views::keys | std::ranges::to<std::vector>();
  for (uint64_t id : waiting) {
    const auto found = asks_.find(id);
    if (found == asks_.end()) continue;
    Ask& each = found->second;
    const NodeId leader = core_.leader();
    const bool was_handed_over =
        may_have_been_handed_over(each) && leader != 0 && leader != each.leader_before;
    if (was_handed_over) {
      const std::optional<Member> member = known_leader(core_, network_);
      finish(id, MemberAnswer{0, leader, member ? member->address : "", 0});
    } else if (now >= each.deadline) {
      finish(id, late(each));
    } else {
      ask(id, each);
    }
  }
}

Status MemberClient::late(const Ask& ask) const {
  if (ask.asked != 0 || ask.may_have_effect) {
    return {Code::kUnknown,
            "timed out waiting for the membership change to commit: it may still take effect; "
            "check dqlite_cluster, and retry if necessary"};
  }
  if (ask.last_refusal.is_ok()) {
    return {Code::kNoQuorum,
            "no leader is known: a majority of the cluster's voters (a quorum) must be running "
            "and reachable"};
  }
  if (ask.last_refusal.code() == Code::kNoQuorum) return ask.last_refusal;
  return {Code::kTimeout, "timed out: " + ask.last_refusal.message()};
}

void MemberClient::finish(uint64_t id, const Result<MemberAnswer>& outcome) {
  const auto found = asks_.find(id);
  if (found == asks_.end()) return;

  const bool has_no_effect = !outcome.is_ok() && outcome.status().code() != Code::kUnknown;
  if (has_no_effect && found->second.change.id == leaving_id_) leaving_id_ = 0;
  found->second.completion->complete(outcome);
  asks_.erase(found);
}

void MemberClient::fail_all(const Status& reason) {
  for (auto& [id, ask] : asks_) ask.completion->complete(reason);
  asks_.clear();
}

void MemberClient::handle_own_removal(const Status& refusal) {
  const auto is_other = [this](const Member& member) { return member.id != core_.self(); };
  const auto count = static_cast<uint32_t>(std::ranges::count_if(core_.configuration().members, is_other));
  std::erase_if(asks_, [&](const auto& each) {
    const Ask& ask = each.second;
    if (ask.change.action != MemberAction::kRemove || ask.change.id != core_.self()) return false;

    ask.completion->complete(MemberAnswer{0, 0, "", count});
    return true;
  });
  fail_all(refusal);
}

}  // namespace dqlite::raft
