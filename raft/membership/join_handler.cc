#include "raft/membership/join_handler.h"

#include <algorithm>
#include <map>

#include "raft/membership/peer_links.h"

namespace dqlite::raft {

namespace {

using net::JoinCode;
using net::JoinReply;

JoinReply without_success(JoinCode code, const std::string& message) {
  JoinReply reply;
  reply.code = code;
  reply.message = message;
  return reply;
}

}  // namespace

void JoinHandler::handle(net::ConnectionId from, const net::JoinRequest& request) {
  if (core_.role() != Role::kLeader) return refer_to_leader(from);
  if (request.instance == 0 || !base::parse_address(request.address)) {
    return network_.reply(
        from,
        without_success(JoinCode::kRefused,
                        "a joining node must have listen=host:port, so that the other members can reach it"));
  }
  if (const uint32_t level = core_.configuration().feature_level; request.feature_level < level) {
    return network_.reply(
        from,
        without_success(
            JoinCode::kRefused,
            "the joining node runs an older version that does not support the cluster's feature level " +
                std::to_string(level) + "; upgrade that node"));
  }
  if (const Member* before = replacement_ == nullptr ? nullptr : replacement_->predecessor(request)) {
    const Status why = replacement_->make_room(*before, request);
    return network_.reply(from, without_success(JoinCode::kLater, why.message()));
  }
  const Member* existing = core_.configuration().find_instance(request.instance);
  Result<Index> changed =
      existing == nullptr ? core_.add_member(request.instance, request.address, request.replica.is_standby)
                          : core_.change_addresses({{existing->id, request.address}});
  if (!changed) return refuse(from, changed.status());
  const Member* member = core_.configuration().find_instance(request.instance);
  if (member == nullptr)
    return network_.reply(from, without_success(JoinCode::kLater, "the join is not complete yet; retry"));
  waiting_.push_back({from, member->id, *changed});
}

void JoinHandler::refuse(net::ConnectionId from, const Status& reason) {
  const bool is_final =
      failure_class(reason.code()) == FailureClass::kCaller && reason.code() != Code::kNotLeader;
  network_.reply(from, without_success(is_final ? JoinCode::kRefused : JoinCode::kLater, reason.message()));
}

void JoinHandler::refer_to_leader(net::ConnectionId to) {
  const std::optional<Member> leader = known_leader(core_, network_);
  if (!leader || leader->id == core_.self()) {
    return network_.reply(to, without_success(JoinCode::kLater, "the cluster currently has no leader"));
  }
  JoinReply reply;
  reply.code = JoinCode::kRedirect;
  reply.redirect = leader->address;
  network_.reply(to, reply);
}

void JoinHandler::answer_committed() {
  if (waiting_.empty()) return;
  if (core_.role() != Role::kLeader) {
    // A redirect would say that this node did nothing. But the entry is in its log and may still be
    // committed, so the joiner must not believe that it can go back.
    for (const Waiting& each : waiting_) {
      network_.reply(each.from, without_success(JoinCode::kLater,
                                                "the leader lost leadership before the join was committed"));
    }
    waiting_.clear();
    return;
  }
  std::erase_if(waiting_, [this](const Waiting& each) {
    if (each.index > core_.commit_index()) return false;
    JoinReply reply;
    reply.code = JoinCode::kMember;
    reply.node_id = each.node_id;
    reply.cluster_id = cluster_;
    reply.leader = core_.self();
    reply.commit = core_.commit_index();
    network_.reply(each.from, reply);
    return true;
  });
}

void JoinHandler::announce_moves(const HandshakePolicy& handshake) {
  if (core_.role() != Role::kLeader) return;
  const std::vector<Member>& members = core_.configuration().members;
  std::map<NodeId, std::string> moves;
  for (const Member& member : members) {
    if (std::string address = handshake.address_of(member); address != member.address)
      moves[member.id] = std::move(address);
  }

  // A move to the address of an absent member waits until that member returns elsewhere, or is removed.
  const auto is_blocked = [&](const auto& move) {
    return std::ranges::any_of(members, [&](const Member& other) {
      const auto moved = moves.find(other.id);
      return other.id != move.first && move.second == (moved != moves.end() ? moved->second : other.address);
    });
  };
  while (std::erase_if(moves, is_blocked) != 0) {
  }

  // The core refuses while another change is under way, and the next tick retries.
  if (!moves.empty()) (void)core_.change_addresses(moves);
}

}  // namespace dqlite::raft
