#include "extension/node/health/failover.h"

#include <algorithm>

#include "codec/base/text/lists.h"
#include "extension/archive/settings/utc_time.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/report/verdict.h"

namespace dqlite::extension {
namespace {

QuorumMember quorum_member(const raft::NodeStatus& status, const raft::MemberStatus& voter) {
  QuorumMember member{.address = voter.member.address, .responds = !is_silent(voter)};
  if (voter.is_refused) {
    member.obstacle = member.address + " is not responding";
  } else if (voter.misses_large_packets) {
    member.obstacle = "large packets do not reach " + member.address;
  } else if (voter.has_trouble || (voter.is_leader && status.is_leader_unfit)) {
    member.obstacle = member.address + " is not ready, or its disk is full";
  }
  return member;
}

bool reports_unreached(const codec::LockView& lock, raft::NodeId from, raft::NodeId to) {
  return std::ranges::any_of(lock.waiters, [&](const codec::LockView::Waiter& each) {
    return each.member == from && std::ranges::contains(each.unreached, to);
  });
}

// Returns which two members keep `successor` from a majority of the voters that would remain, or an empty text. Those voters must
// reach each other in both directions.
std::string network_obstacle(const raft::NodeStatus& status, const codec::LockView& lock,
                             const codec::LockView::Waiter& successor) {
  std::vector<const raft::Member*> remaining;
  size_t voters = 0;
  for (const raft::MemberStatus& each : status.members) {
    if (each.member.role != raft::MemberRole::kVoter) continue;

    voters++;
    const QuorumMember voter = quorum_member(status, each);
    if (each.member.id != lock.member && voter.responds && voter.obstacle.empty())
      remaining.push_back(&each.member);
  }

  std::string cause;
  const auto are_connected = [&](raft::NodeId id, const std::string& address, const raft::Member& other) {
    if (!reports_unreached(lock, id, other.id) && !reports_unreached(lock, other.id, id)) return true;
    if (cause.empty()) cause = address + " and " + other.address + " cannot reach each other";
    return false;
  };
  for (const raft::Member* leader : remaining) {
    const auto followers = std::ranges::count_if(remaining, [&](const raft::Member* each) {
      return are_connected(leader->id, leader->address, *each);
    });
    if (2 * static_cast<size_t>(followers) > voters &&
        are_connected(successor.member, successor.address, *leader))
      return "";
  }
  return "the remaining machines would have no majority, because " + cause;
}

// Returns why no waiter on another machine could take over, or an empty text.
std::string successor_obstacle(const raft::NodeStatus& status, const codec::LockView& lock,
                               const std::string& name) {
  std::string first;  // the waiters are in the order of their fitness
  for (const codec::LockView::Waiter& waiter : lock.waiters) {
    if (waiter.member == lock.member) continue;

    std::string obstacle = network_obstacle(status, lock, waiter);
    if (!waiter.obstacle.empty())
      obstacle = formatted("no waiting machine is fit to run the program of {}; on {}, {}", name,
                           waiter.address, waiter.obstacle);
    if (!waiter.is_ready)
      obstacle = formatted("the launcher on {} waits for {}, but its node or its files are not ready",
                           waiter.address, name);
    if (obstacle.empty()) return "";
    if (first.empty()) first = obstacle;
  }
  return first.empty() ? "no launcher on another machine waits for " + name : first;
}

std::string program_obstacle(const raft::NodeStatus& status, const raft::LockStatus& lock) {
  const codec::LockView& view = lock.view;
  const std::string name = "the lock '" + view.name + "'";
  const ServiceState state = service_state(lock);
  if (!lock.is_from_leader) return "the leader has not said who waits for " + name;
  if (state == ServiceState::kStopped) return "the service of " + name + " is stopped";
  if (!view.fence.is_set()) return "nobody holds " + name;
  if (view.is_tool) return "a tool holds " + name;
  if (state == ServiceState::kFailing) return "the program of " + name + " does not serve";
  if (state == ServiceState::kStarting) return "the program of " + name + " does not serve yet";

  // A marked path is the reason why no waiter is ready.
  const bool has_waiter = std::ranges::any_of(
      view.waiters, [&view](const codec::LockView::Waiter& each) { return each.member != view.member; });
  if (has_waiter && !view.report.files_problem.empty()) return view.report.files_problem;

  if (has_waiter && !view.forward_problem.empty())
    return "a launcher of " + name + " " + view.forward_problem;
  return successor_obstacle(status, view, name);
}

// Returns why this node cannot judge, or why the database would stop without the member `lost`. Otherwise returns an empty text.
std::string database_obstacle(const raft::NodeStatus& status, raft::NodeId lost) {
  if (status.node_state == raft::NodeState::kNew || status.node_state == raft::NodeState::kJoining)
    return "this node is not a member of a cluster yet";
  if (!takes_part(status)) return "this node takes no part in the cluster; ask another member";
  if (status.leader == 0) return "no leader is known";

  std::vector<QuorumMember> voters;
  for (const raft::MemberStatus& each : status.members) {
    if (each.member.role == raft::MemberRole::kVoter)
      voters.emplace_back(quorum_member(status, each)).is_active = each.member.id == lost;
  }
  std::string obstacle = quorum_obstacle(voters);
  if (!obstacle.empty() && is_only_member(status)) return "this is the only machine";
  return obstacle;
}

ProgramState program_state(const codec::LockView& lock) {
  if (lock.is_tool) return ProgramState::kTool;
  if (lock.is_program_stopping()) return ProgramState::kStopping;
  return lock.is_running ? ProgramState::kRunning : ProgramState::kUnknown;
}

}  // namespace

ServiceState service_state(const raft::LockStatus& lock) {
  switch (lock.view.report.service) {
    case codec::RunReport::Service::kStarting:
      return ServiceState::kStarting;
    case codec::RunReport::Service::kServing:
      return ServiceState::kServing;
    case codec::RunReport::Service::kFailing:
      return ServiceState::kFailing;
    case codec::RunReport::Service::kStopped:
      return ServiceState::kStopped;
    default:
      return ServiceState::kUnchecked;
  }
}

LockReport lock_report(const raft::LockStatus& lock) {
  const codec::LockView& view = lock.view;
  LockReport report{.name = view.name,
                    .address = view.address,
                    .is_self = lock.is_active_here,
                    .state = program_state(view),
                    .forward_problem = view.forward_problem,
                    .service = service_state(lock),
                    .service_problem = view.report.problem};
  if (view.fence.is_set()) {
    report.holder = view.member;
    report.since = archive::time_text(archive::UtcTime(std::chrono::milliseconds(view.since_unix_ms)));
    report.epoch = view.fence.epoch;
    report.takeover_ms = view.takeover_ms;
  }

  if (lock.is_from_leader) report.waiting = view.ready_waiters();
  for (const codec::LockView::Waiter& waiter : view.waiters) {
    if (waiter.is_ready) base::append_item(report.waiting_on, waiter.address, ",");
  }
  if (view.report.has_health_check) report.failed_runs = view.report.failed_runs;
  return report;
}

std::vector<ServiceVerdict> judge_services(const raft::NodeStatus& status) {
  std::vector<ServiceVerdict> verdicts;
  for (const raft::LockStatus& lock : status.locks) {
    ServiceVerdict verdict{lock_report(lock)};
    verdict.failover_obstacle =
        database_obstacle(status, lock.view.fence.is_set() ? lock.view.member : status.leader);
    if (verdict.failover_obstacle.empty()) verdict.failover_obstacle = program_obstacle(status, lock);
    verdicts.push_back(std::move(verdict));
  }
  return verdicts;
}

Failover failover_of(const raft::NodeStatus& status, const std::vector<ServiceVerdict>& verdicts) {
  if (verdicts.empty()) return {database_obstacle(status, status.leader)};

  for (const ServiceVerdict& verdict : verdicts) {
    if (!verdict.failover_obstacle.empty()) return {verdict.failover_obstacle};
  }
  return {};
}

bool is_stop_only_obstacle(const raft::NodeStatus& status, const std::vector<ServiceVerdict>& verdicts) {
  const auto is_stopped = [](const ServiceVerdict& each) {
    return each.lock.service == ServiceState::kStopped;
  };
  if (std::ranges::none_of(verdicts, is_stopped)) return false;
  if (std::ranges::all_of(verdicts, is_stopped)) return database_obstacle(status, status.leader).empty();

  return std::ranges::all_of(verdicts, [&](const ServiceVerdict& each) {
    return is_stopped(each) || each.failover_obstacle.empty();
  });
}

std::vector<uint64_t> unreached_members(const raft::NodeStatus& status) {
  std::vector<uint64_t> ids;
  for (const raft::MemberStatus& each : status.members) {
    if (is_silent(each) || each.is_refused || each.misses_large_packets) ids.push_back(each.member.id);
  }
  return ids;
}

std::string files_problem_of(const HealthFacts& facts, const std::string& lock) {
  const bool is_waiting = std::ranges::any_of(facts.status.locks, [&](const raft::LockStatus& each) {
    const raft::NodeId self = facts.status.identity.node_id;
    return each.view.name == lock && each.view.member != self &&
           std::ranges::contains(each.view.waiters, self, &codec::LockView::Waiter::member);
  });

  // A waiter's unprotected paths do not keep the program from working there.
  const auto found = std::ranges::find_if(facts.files_warnings, [&](const Advice& each) {
    return each.lost_with_lock == lock && (!is_waiting || each.left_by_lock.empty());
  });
  return found == facts.files_warnings.end() ? "" : found->text.substr(0, found->text.find("; "));
}

}  // namespace dqlite::extension
