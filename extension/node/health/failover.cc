#include "extension/node/health/failover.h"

#include <algorithm>

#include "codec/base/text/lists.h"
#include "extension/node/advice/health_kinds.h"
#include "extension/node/health/node_condition.h"

namespace dqlite::extension {
namespace {

// Returns why a commit could not rely on the member, or an empty text.
std::string voter_obstacle(const raft::NodeStatus& status, const raft::MemberStatus& voter) {
  const std::string& address = voter.member.address;
  if (is_silent(voter) || voter.is_refused) return address + " is not responding";
  if (voter.misses_large_packets) return "large packets do not reach " + address;
  if (voter.has_trouble || (voter.is_leader && status.is_leader_unfit))
    return address + " is not ready, or its disk is full";
  return "";
}

// Returns why the database would stop without this member, or an empty text.
std::string quorum_obstacle(const raft::NodeStatus& status, raft::NodeId lost) {
  size_t voters = 0;
  size_t survivors = 0;
  std::string causes;
  for (const raft::MemberStatus& each : status.members) {
    if (each.member.role != raft::MemberRole::kVoter) continue;

    voters++;
    if (each.member.id == lost && is_silent(each))
      return "the active machine, " + each.member.address + ", is not responding";
    if (each.member.id == lost) continue;

    const std::string cause = voter_obstacle(status, each);
    if (cause.empty()) survivors++;
    if (!cause.empty()) base::append_item(causes, cause, ", and ");
  }

  if (2 * survivors > voters) return "";
  if (is_only_member(status)) return "this is the only machine";
  if (voters < 3) return "the database needs three voters, and has " + std::to_string(voters);
  return "the database would have no majority, because " + causes;
}

std::string program_obstacle(const raft::LockStatus& lock) {
  const codec::LockView& view = lock.view;
  const std::string name = "the lock '" + view.name + "'";
  if (!lock.is_from_leader) return "the leader has not said who waits for " + name;
  if (!view.fence.is_set()) return "nobody holds " + name;
  if (view.is_failing()) return "the program of " + name + " does not serve";
  if (view.report.service == codec::RunReport::Service::kStarting)
    return "the program of " + name + " does not serve yet";

  const auto is_elsewhere = [&view](const codec::LockView::Waiter& each) {
    return each.member != view.member;
  };
  const auto successor = std::ranges::find_if(view.waiters, is_elsewhere);  // the ready ones come first
  if (successor == view.waiters.end()) return "no launcher on another machine waits for " + name;
  // A marked path is the reason why no waiter is ready.
  if (!view.report.files_problem.empty()) return view.report.files_problem;
  if (!successor->is_ready)
    return "the launcher on " + successor->address + " waits for " + name +
           ", but its node or its files are not ready";

  return view.forward_problem.empty() ? "" : "a launcher of " + name + " " + view.forward_problem;
}

}  // namespace

std::string failover_obstacle(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  if (status.node_state == raft::NodeState::kNew || status.node_state == raft::NodeState::kJoining)
    return "this node is not a member of a cluster yet";
  if (!takes_part(status)) return "this node takes no part in the cluster; ask another member";
  if (status.leader == 0) return "no leader is known";
  if (status.locks.empty()) return quorum_obstacle(status, status.leader);

  for (const raft::LockStatus& lock : status.locks) {
    const raft::NodeId active = lock.view.fence.is_set() ? lock.view.member : status.leader;
    if (std::string obstacle = quorum_obstacle(status, active); !obstacle.empty()) return obstacle;
    if (std::string obstacle = program_obstacle(lock); !obstacle.empty()) return obstacle;
  }
  return "";
}

std::string failover_text(const std::string& obstacle) {
  return obstacle.empty() ? kFailoverWorks : "no: " + obstacle;
}

std::string files_problem_of(const HealthFacts& facts, const std::string& lock) {
  const bool is_waiting = std::ranges::any_of(facts.status.locks, [&](const raft::LockStatus& each) {
    const raft::NodeId self = facts.status.identity.node_id;
    return each.view.name == lock && each.view.member != self &&
           std::ranges::count(each.view.waiters, self, &codec::LockView::Waiter::member) != 0;
  });

  // A waiter's unprotected paths do not keep the program from working there.
  const auto found = std::ranges::find_if(facts.files_warnings, [&](const Advice& each) {
    return each.lost_with_lock == lock && (!is_waiting || each.left_by_lock.empty());
  });
  return found == facts.files_warnings.end() ? "" : found->text.substr(0, found->text.find("; "));
}

}  // namespace dqlite::extension
