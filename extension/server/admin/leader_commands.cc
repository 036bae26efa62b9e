// The admin commands with which dqlite_exec() and dqlite_query() use the node of their connection.
#include <algorithm>

#include "extension/client/host_connector.h"
#include "extension/node/health/node_condition.h"
#include "extension/server/admin/admin_command.h"
#include "raft/node.h"

namespace dqlite::extension {
namespace {

using admin::Route;

Route route_through_members(const raft::NodeStatus& status) {
  Route route{Route::Way::kMembers};
  for (const raft::MemberStatus& member : status.members) {
    if (!member.is_self) route.addresses.push_back(endpoint_for(status, member.member.address));
  }
  return route;
}

Result<Route> find_route(LocalNode& node, const CommandCall&) {
  const raft::NodeStatus status = node.consensus().status();
  switch (status.node_state) {
    case raft::NodeState::kLeader:
      return Route{Route::Way::kHere};
    case raft::NodeState::kFollower:
      return Route{Route::Way::kLeader, {status.leader_endpoint}};
    case raft::NodeState::kLeaderless:
      if (is_spare(status)) return route_through_members(status);
      return Status(Code::kNoQuorum, vfs::kNoLeader);
    case raft::NodeState::kNew:
      return Route{Route::Way::kNew};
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

Result<Route> found_for_first_write(LocalNode& node, const CommandCall& call) {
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

Status catch_up_with_leader(LocalNode& node, const CommandCall& call, const admin::OptionalText& address) {
  if (!gets_log_of(node.consensus().status(), address.value_or(""))) return Status::ok();
  const Deadline deadline = call.deadline();
  DQLITE_TRY_VALUE(const raft::Index index, node.consensus().read_index(deadline));
  while (true) {
    Status seen = node.consensus().wait_applied(index, std::min(deadline, Clock::now() + kCancelInterval));
    if (seen.code() != Code::kTimeout || Clock::now() >= deadline || call.is_cancelled()) return seen;
  }
}

const auto kRouteHandler = AdminHandler::of<admin::kRoute, find_route>();
const auto kFirstWriteHandler = AdminHandler::of<admin::kFirstWrite, found_for_first_write>();
const auto kCatchUpHandler = AdminHandler::of<admin::kCatchUp, catch_up_with_leader>();

}  // namespace

}  // namespace dqlite::extension
