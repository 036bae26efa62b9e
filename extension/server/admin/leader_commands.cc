#include "extension/server/admin/leader_commands.h"

#include <algorithm>

#include "extension/client/host_connector.h"
#include "extension/node/health/node_condition.h"
#include "raft/node.h"

namespace dqlite::extension {
namespace {

SqlRow route_through_members(const raft::NodeStatus& status) {
  SqlRow route{kRouteMembers};
  for (const raft::MemberStatus& member : status.members) {
    if (!member.is_self) route.emplace_back(endpoint_for(status, member.member.address));
  }
  return route;
}

Result<SqlRows> find_route(LocalNode& node, const CommandCall&) {
  const raft::NodeStatus status = node.consensus().status();
  switch (status.node_state) {
    case raft::NodeState::kLeader:
      return SqlRows{SqlRow{kRouteHere}};
    case raft::NodeState::kFollower:
      return SqlRows{SqlRow{kRouteLeader, status.leader_endpoint}};
    case raft::NodeState::kLeaderless:
      if (is_spare(status)) return SqlRows{route_through_members(status)};
      return Status(Code::kNoQuorum, vfs::kNoLeader);
    case raft::NodeState::kNew:
      return SqlRows{SqlRow{kRouteNew}};
    case raft::NodeState::kJoining:
      return Status(Code::kNoQuorum,
                    "this node is joining the cluster at " + status.identity.join_target +
                        " and does not know the leader yet: " +
                        node.formation().admit(FormationDriver::Kind::kMembership).cause.message());
    case raft::NodeState::kRemoved:
      return Status(Code::kNotLeader, status.warning);
    case raft::NodeState::kPoisoned:
      return Status(Code::kPoisoned, "this node has stopped: " + status.fault);
    case raft::NodeState::kStopped:
      break;
  }
  return Status(
      Code::kPoisoned,
      "this node was shut down by dqlite_stop() or by process exit; to restart it, close its connections, and call dqlite_start()");
}

Result<SqlRows> found_for_first_write(LocalNode& node, const CommandCall& call) {
  if (node.consensus().node_state() == raft::NodeState::kNew) {
    DQLITE_TRY(node.formation().found(call.deadline()));
  }
  return find_route(node, call);
}

bool gets_log_of(const raft::NodeStatus& status, const std::string& address) {
  if (is_spare(status) || status.node_state == raft::NodeState::kRemoved) return false;
  const auto is_it = [&](const raft::MemberStatus& member) { return member.member.address == address; };
  return address.empty() || address == status.leader_endpoint ||
         std::any_of(status.members.begin(), status.members.end(), is_it);
}

Result<SqlRows> catch_up_with_leader(LocalNode& node, const CommandCall& call) {
  if (!gets_log_of(node.consensus().status(), text_at(call.arguments, 0))) return SqlRows{};
  const Deadline deadline = call.deadline();
  DQLITE_TRY_VALUE(const raft::Index index, node.consensus().read_index(deadline));
  while (true) {
    Status seen = node.consensus().wait_applied(index, std::min(deadline, Clock::now() + kCancelInterval));
    if (seen) return SqlRows{};
    if (seen.code() != Code::kTimeout || Clock::now() >= deadline || call.is_cancelled()) return seen;
  }
}

}  // namespace

const AdminCommand kRouteCommand = {"route", find_route};
const AdminCommand kFirstWriteCommand = {"first_write", found_for_first_write};
const AdminCommand kCatchUpCommand = {"catch_up", catch_up_with_leader};

}  // namespace dqlite::extension
