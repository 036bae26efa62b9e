#include "extension/server/gateway/cluster_requests.h"

#include <algorithm>

#include "codec/base/text/conversions.h"
#include "codec/checksum.h"
#include "extension/client/remote_node.h"
#include "extension/server/admin/health_rows.h"
#include "extension/server/admin/node_commands.h"
#include "raft/node.h"

namespace dqlite::extension {
namespace {

using codec::ClientFailure;
using codec::ClientRequest;
using codec::ClientRole;
using raft::MemberRole;

constexpr std::chrono::seconds kLongestChange{60};  // a future voter first gets the log

ClientRole role_for_clients(MemberRole role) {
  if (role == MemberRole::kVoter) return ClientRole::kVoter;
  return role == MemberRole::kStandby ? ClientRole::kStandby : ClientRole::kSpare;
}

// Clients know failure domains as numbers, so a name is sent as its checksum.
uint64_t number_of_domain(const std::string& domain) {
  if (domain.empty()) return 0;
  if (const std::optional<uint64_t> number = base::whole_number(domain)) return *number;
  return codec::checksum(as_bytes(domain), 0);
}

ClientFailure unknown_format(uint64_t format) {
  return {kUnknownRequest, "unrecognized format " + std::to_string(format)};
}

}  // namespace

Failure ClusterRequests::leader(bool is_legacy, bool is_ending) {
  const raft::NodeStatus status = node_.consensus().status();
  const bool is_this = status.leader == status.identity.node_id;
  const bool is_known = status.leader != 0 && !status.leader_address.empty() && !(is_this && is_ending);
  has_named_this_node_ = is_known && is_this;
  socket_.send(
      codec::encode_server(is_known ? status.leader : 0, is_known ? status.leader_address : "", is_legacy));
  return {};
}

Failure ClusterRequests::members(const ClientRequest& request) {
  if (request.number > 1) return unknown_format(request.number);
  std::vector<codec::ClientMember> members;
  for (const raft::MemberStatus& each : node_.consensus().status().members) {
    if (!each.is_removed) {
      members.push_back({each.member.id, each.member.address, role_for_clients(each.member.role)});
    }
  }
  socket_.send(codec::encode_servers(members, request.number == 1));
  return {};
}

Failure ClusterRequests::describe(const ClientRequest& request) {
  if (request.number != 0) return unknown_format(request.number);
  uint64_t domain = 0;
  uint64_t weight = 0;
  for (const raft::MemberStatus& each : node_.consensus().status().members) {
    if (!each.is_self) continue;
    domain = number_of_domain(each.failure_domain.value_or(""));
    weight = each.weight;
  }
  socket_.send(codec::encode_metadata(domain, weight));
  return {};
}

Failure ClusterRequests::health(const ClientRequest& request) {
  if (request.number > static_cast<uint64_t>(HealthScope::kLocks)) return unknown_format(request.number);
  const Cancel is_cancelled = [this] { return socket_.poll_interest() != ClientSocket::Interest::kAnswer; };
  const Result<Bytes> answer =
      answer_health_request(node_, static_cast<HealthScope>(request.number), is_cancelled);
  if (!answer) return failure_of(answer.status());
  socket_.send(*answer);
  return {};
}

Failure ClusterRequests::set_weight(const ClientRequest& request) {
  node_.consensus().set_weight(request.number);
  socket_.send(codec::encode_empty());
  return {};
}

Failure ClusterRequests::add(const ClientRequest& request) {
  const std::string address(request.text);
  const raft::NodeStatus status = node_.consensus().status();
  if (status.node_state == raft::NodeState::kNew || status.node_state == raft::NodeState::kJoining) {
    if (Status joined = node_.formation().join(address, node_.settings().deadline()); !joined)
      return failure_of(joined);
    socket_.send(codec::encode_empty());
    return {};
  }
  const auto is_there = [&](const raft::MemberStatus& each) { return each.member.address == address; };
  if (std::none_of(status.members.begin(), status.members.end(), is_there)) {
    Result<RemoteNode> other =
        RemoteNode::connect(address, node_.settings().security.settings(),
                            std::chrono::milliseconds(node_.settings().timeout_ms) * 2);
    if (!other) return failure_of(other.status());
    const Result<ByteView> joined =
        other->ask({.type = codec::RequestType::kAdd, .number = request.number, .text = status.address},
                   codec::ResponseType::kEmpty);
    if (!joined) return failure_of(joined.status());
  }
  added_[request.number] = address;
  numbers_.note(request.number, address);
  socket_.send(codec::encode_empty());
  return {};
}

std::string ClusterRequests::address_of(uint64_t number) {
  if (const auto added = added_.find(number); added != added_.end()) return added->second;
  const std::vector<raft::MemberStatus> members = node_.consensus().status().members;
  const auto has_it = [number](const raft::MemberStatus& each) { return each.member.id == number; };
  if (std::any_of(members.begin(), members.end(), has_it)) return "";
  return numbers_.address_of(number);
}

Failure ClusterRequests::change_members(raft::MemberAction action, uint64_t id, MemberRole role) {
  raft::MemberChange change;
  change.action = action;
  change.role = role;
  change.address = address_of(id);
  if (change.address.empty()) change.id = id;
  const Deadline end = std::max(node_.settings().deadline(), Clock::now() + kLongestChange);
  const Result<raft::MemberAnswer> answer =
      action == raft::MemberAction::kTransfer
          ? transfer_between_transactions(node_, change, node_.settings().timeout_ms, end)
          : node_.consensus().change_members(change, end);
  if (!answer) return failure_of(answer.status());
  socket_.send(codec::encode_empty());
  return {};
}

Failure ClusterRequests::assign(const ClientRequest& request) {
  constexpr MemberRole kRoles[] = {MemberRole::kVoter, MemberRole::kStandby,
                                   MemberRole::kSpare};  // in the protocol's order
  const uint64_t role = request.role.value_or(0);
  if (role >= std::size(kRoles))
    return ClientFailure{kUnknownRequest, "unrecognized role " + std::to_string(role)};
  return change_members(raft::MemberAction::kSetRole, request.number, kRoles[role]);
}

}  // namespace dqlite::extension
