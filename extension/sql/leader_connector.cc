#include "extension/sql/leader_connector.h"

#include <utility>

#include "extension/admin/leader_commands.h"
#include "extension/process/node_registry.h"
#include "extension/sql/key_functions.h"

namespace dqlite::extension {
namespace {

Result<LeaderConnection> connected(Result<RemoteNode> node) {
  DQLITE_TRY(node);
  return LeaderConnection{nullptr, std::move(*node)};
}

Result<LeaderConnection> connect_here(const ConnectionNode& own, Clock::time_point deadline,
                                      const Pause& pause) {
  NodeServer* server = node_registry().server_of(own.connection->node());
  auto session = server == nullptr ? std::make_unique<GuestSession>() : nullptr;
  DQLITE_TRY_VALUE(const int descriptor, server != nullptr
                                             ? server->gateway().connect_own()
                                             : session->start(own.connection->node().directory(),
                                                              own.connection->options().timeout_ms));
  DQLITE_TRY_VALUE(RemoteNode node,
                   RemoteNode::over({descriptor}, "this node", deadline - Clock::now(), pause));
  return LeaderConnection{std::move(session), std::move(node), true};
}

// Asks the other members for the leader, since a spare is not told of it. Each gets an equal share of the
// time that is left.
Result<LeaderConnection> ask_others(const SqlRow& route, const raft::tls::Security& security,
                                    Clock::time_point deadline, const Pause& pause) {
  Status failure(Code::kNoQuorum,
                 "cannot find the leader: this node is a spare and has no other member to ask");
  for (size_t i = 1; i < route.size(); i++) {
    const Clock::time_point now = Clock::now();
    const Clock::time_point share = now + (deadline - now) / (route.size() - i);
    Result<LeaderConnection> leader = connect_to_leader_of(text_at(route, i), security, share, pause);
    if (leader) return leader;
    failure = leader.status();
  }
  return failure;
}

}  // namespace

Result<LeaderConnection> connect_to_leader_of(const std::string& member, const raft::tls::Security& security,
                                              Clock::time_point deadline, const Pause& pause) {
  DQLITE_TRY_VALUE(RemoteNode node, RemoteNode::connect(member, security, deadline - Clock::now(), pause));
  const Result<ByteView> answer =
      node.ask({.type = codec::RequestType::kLeader}, codec::ResponseType::kServer);
  if (!answer) return answer.status().in(member);
  const Result<codec::ClientMember> leader = codec::decode_server(*answer);
  if (!leader) return leader.status().in(member);
  if (leader->address.empty()) return Status(Code::kNoQuorum, "no leader is known to " + member);
  return connected(RemoteNode::connect(leader->address, security, deadline - Clock::now(), pause));
}

Result<LeaderConnection> connect_to_leader_of(const ConnectionNode& node, const SqlRow& route,
                                              Clock::time_point deadline, const Pause& pause) {
  const std::string way = text_at(route, 0);
  if (way == kRouteHere) return connect_here(node, deadline, pause);
  DQLITE_TRY_VALUE(const raft::tls::Security security, security_of(node));
  if (way == kRouteLeader)
    return connected(RemoteNode::connect(text_at(route, 1), security, deadline - Clock::now(), pause));
  if (way == kRouteMembers) return ask_others(route, security, deadline, pause);
  return Status(Code::kRefused,
                "cannot find the leader: this node does not belong to a cluster yet; create a cluster by "
                "writing to the database, or join one with dqlite_join('host:port')");
}

}  // namespace dqlite::extension
