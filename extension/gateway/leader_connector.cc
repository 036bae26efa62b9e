#include "extension/gateway/leader_connector.h"

#include <algorithm>
#include <utility>

#include "codec/base/clock.h"
#include "raft/node.h"

namespace dqlite::extension {
namespace {

Result<LeaderConnection> connected(Result<RemoteNode> node, bool is_here = false) {
  if (!node) return node.status();
  return LeaderConnection{std::move(*node), is_here};
}

bool is_spare(const raft::NodeStatus& status) {
  return std::any_of(status.members.begin(), status.members.end(), [](const raft::MemberStatus& member) {
    return member.is_self && member.member.role == raft::MemberRole::kSpare;
  });
}

// Asks the other members for the leader, since a spare is not told of it. Each gets an equal share of the
// time that is left.
Result<LeaderConnection> ask_others(const raft::NodeStatus& status, Clock::time_point deadline,
                                    const Pause& pause) {
  Status failure(Code::kNoQuorum, "this node is a spare, and there is no other member to ask who leads");
  size_t left = status.members.size();
  for (const raft::MemberStatus& member : status.members) {
    const Clock::time_point now = Clock::now();
    const Clock::time_point share = now + (deadline - now) / left--;
    if (member.is_self) continue;
    Result<LeaderConnection> leader = connect_to_leader_of(member.member.address, share, pause);
    if (leader) return leader;
    failure = leader.status();
  }
  return failure;
}

}  // namespace

Result<LeaderConnection> connect_to_leader_of(const std::string& member, Clock::time_point deadline,
                                              const Pause& pause) {
  Result<RemoteNode> node = RemoteNode::connect(member, deadline - Clock::now(), pause);
  if (!node) return node.status();
  const Result<ByteView> answer =
      node->ask({.type = codec::RequestType::kLeader}, codec::ResponseType::kServer);
  if (!answer) return answer.status().in(member);
  const Result<codec::ClientMember> leader = codec::decode_server(*answer);
  if (!leader) return leader.status().in(member);
  if (leader->address.empty()) return Status(Code::kNoQuorum, member + " knows of no leader now");
  return connected(RemoteNode::connect(leader->address, deadline - Clock::now(), pause));
}

Result<LeaderConnection> connect_to_leader_of(RunningNode& node, Clock::time_point deadline,
                                              const Pause& pause) {
  const raft::NodeStatus status = node.node().status();
  switch (status.standing) {
    case raft::Standing::kLeader: {
      const Result<int> descriptor = node.gateway().connect_own(node);
      if (!descriptor) return descriptor.status();
      return connected(RemoteNode::over(*descriptor, "this node", deadline - Clock::now(), pause), true);
    }
    case raft::Standing::kFollower:
      return connected(RemoteNode::connect(status.leader_address, deadline - Clock::now(), pause));
    case raft::Standing::kLeaderless:
      if (is_spare(status)) return ask_others(status, deadline, pause);
      return Status(
          Code::kNoQuorum,
          "no leader is known now: a majority of the cluster's voters must be running and reachable");
    case raft::Standing::kNew:
      return Status(
          Code::kRefused,
          "this node is new and belongs to no cluster, so that there is no leader to ask: write something "
          "first, which founds one, or join one with dqlite_join('host:port')");
    case raft::Standing::kJoining:
      return Status(Code::kNoQuorum, "this node is joining the cluster at " + status.identity.join_target +
                                         ", and does not know its leader yet");
    case raft::Standing::kRemoved:
      return Status(Code::kNotLeader, status.warning);
    case raft::Standing::kPoisoned:
      return Status(Code::kPoisoned, "this node has stopped: " + status.fault);
    case raft::Standing::kStopped:
      break;
  }
  return Status(
      Code::kPoisoned,
      "this node was ended, by dqlite_stop() or with its process, and starts again with the next one");
}

}  // namespace dqlite::extension
