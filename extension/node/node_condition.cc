#include "extension/node/node_condition.h"

#include <algorithm>

namespace dqlite::extension {

const char* standing_name(raft::Standing standing) {
  switch (standing) {
    case raft::Standing::kNew:
      return "new";
    case raft::Standing::kJoining:
      return "joining";
    case raft::Standing::kLeader:
      return "leader";
    case raft::Standing::kFollower:
      return "follower";
    case raft::Standing::kLeaderless:
      return "leaderless";
    case raft::Standing::kRemoved:
      return "removed";
    case raft::Standing::kPoisoned:
      return "failed";
    case raft::Standing::kStopped:
      break;
  }
  return "stopped";
}

const raft::MemberStatus* own_member(const raft::NodeStatus& status) {
  const auto self = std::find_if(status.members.begin(), status.members.end(),
                                 [](const raft::MemberStatus& member) { return member.is_self; });
  return self == status.members.end() ? nullptr : &*self;
}

bool is_spare(const raft::NodeStatus& status) {
  const raft::MemberStatus* self = own_member(status);
  return self != nullptr && !self->is_removed && self->member.role == raft::MemberRole::kSpare;
}

std::string condition_of(const raft::NodeStatus& status) {
  using raft::Standing;
  const std::string why = status.warning.empty() ? "" : ": " + status.warning;
  if (is_spare(status) && status.standing != Standing::kPoisoned)
    return "this node is a spare, and gets no data";
  switch (status.standing) {
    case Standing::kNew:
      return "this node belongs to no cluster yet: its first write founds one";
    case Standing::kJoining:
      return "this node is joining a cluster" + why;
    case Standing::kLeader:
      return "this node leads";
    case Standing::kFollower:
      return "this node follows " + status.leader_address;
    case Standing::kLeaderless:
      return "no leader is known" + why;
    case Standing::kRemoved:
      return "this node was removed from its cluster";
    case Standing::kPoisoned:
      return "this node has failed: " + status.fault;
    case Standing::kStopped:
      break;
  }
  return "this node has stopped";
}

std::string why_unreachable(const raft::NodeStatus& status) {
  const bool lacks_leader =
      status.standing == raft::Standing::kLeaderless || status.standing == raft::Standing::kJoining;
  if (!lacks_leader || status.reachability != raft::net::Reachability::kUnreachable) return "";
  return "this node cannot be reached at " + status.address +
         " by the other members, although it reaches them: check advertise=, the firewall and the published port, and give may_host=0 to "
         "processes that are not at that address";
}

Status with_refusal(Status outcome, const raft::Node& node) {
  const bool has_waited = outcome.code() == Code::kNoQuorum || outcome.code() == Code::kTimeout;
  if (!has_waited || node.standing() != raft::Standing::kLeaderless) return outcome;
  const raft::NodeStatus status = node.status();
  if (const std::string why = why_unreachable(status);
      !why.empty() && outcome.sentence().find(why) == std::string::npos)
    return {outcome.code(), outcome.sentence() + "; " + why};
  const std::vector<raft::MemberStatus>& members = status.members;
  const auto refusing = std::ranges::find_if(members, &raft::MemberStatus::is_refused);
  if (refusing == members.end() || outcome.sentence().find(refusing->problem) != std::string::npos)
    return outcome;
  return {outcome.code(), outcome.sentence() + "; " + refusing->problem};
}

std::string joined(const std::vector<std::string>& sentences) {
  std::string all;
  for (const std::string& sentence : sentences) all += (all.empty() ? "" : "; ") + sentence;
  return all;
}

}  // namespace dqlite::extension
