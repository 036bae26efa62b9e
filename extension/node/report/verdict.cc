#include "extension/node/report/verdict.h"

#include "codec/base/text/lists.h"

namespace dqlite::extension {
namespace {

// Returns the answer of the leader, or else of a follower, or else of any other member.
std::optional<Failover> best_failover_answer(const ClusterReport& report) {
  // The holders in the report are those that the asking node knows. Without a leader, another member's answer may concern a newer one.
  const auto self = std::ranges::find_if(report.members, &MemberReport::is_self);
  if (self != report.members.end() && self->state == ReportedState::kLeaderless && self->own.failover)
    return self->own.failover;

  std::optional<Failover> best;
  for (const MemberReport& member : report.members) {
    if (!member.own.failover) continue;

    if (member.state == ReportedState::kLeader) return member.own.failover;
    if (!best || member.state == ReportedState::kFollower) best = member.own.failover;
  }
  return best;
}

}  // namespace

std::string quorum_obstacle(const std::vector<QuorumMember>& members) {
  size_t voters = 0;
  size_t survivors = 0;
  std::string causes;
  for (const QuorumMember& each : members) {
    if (each.is_active && !each.responds)
      return "the active machine, " + each.address + ", is not responding";
    if (each.is_voter) voters++;
    if (!each.is_voter || each.is_active) continue;

    const std::string cause = each.responds ? each.obstacle : each.address + " is not responding";
    if (cause.empty()) survivors++;
    if (!cause.empty()) base::append_item(causes, cause, ", and ");
  }

  if (2 * survivors > voters) return "";
  if (voters < 3) return "the database needs three voters, and has " + std::to_string(voters);
  return "the database would have no majority, because " + causes;
}

std::optional<Failover> judge_failover(const ClusterReport& report) {
  std::optional<Failover> answer = best_failover_answer(report);
  if (!answer || !report.has_member_in(ReportedState::kUnreachable)) return answer;

  // The members take two seconds to notice a dead machine, but a request to it has just failed.
  for (const LockReport& lock : report.locks) {
    std::vector<QuorumMember> members;
    members.reserve(report.members.size());
    for (const MemberReport& each : report.members)
      members.push_back({.address = each.address,
                         .is_voter = each.role == ReportedRole::kVoter,
                         .is_active = each.address == lock.address,
                         .responds = each.state != ReportedState::kUnreachable});
    if (answer->obstacle.empty()) answer->obstacle = quorum_obstacle(members);
  }
  return answer;
}

bool is_healthy(const ClusterReport& report) {
  return std::ranges::all_of(report.members, [](const MemberReport& member) {
    // A spare is never ready. A member that has sent no report may be unable to write.
    if (member.is_ready != true && member.role != ReportedRole::kSpare) return false;
    return member.state != ReportedState::kNew && std::ranges::none_of(member.advice(), &Advice::is_failure);
  });
}

bool is_needless(const MemberAdvice& advice, const ClusterReport& report) {
  if (advice.kind() == AdviceKind::kRecover) return report.has_member_in(ReportedState::kLeader);

  bool has_progress = false;
  int working_members = 0;
  for (const MemberReport& member : report.members) {
    if (member.is_replica == true || !member.copy_obstacle.empty()) continue;

    if (member.is_copying()) has_progress = true;
    if (member.state == ReportedState::kLeader || member.state == ReportedState::kFollower ||
        member.state == ReportedState::kRunning)
      working_members++;
  }
  if (advice.kind() == AdviceKind::kFound) return has_progress && working_members >= 3;
  return has_progress && advice.kind() == AdviceKind::kChangeRole;
}

}  // namespace dqlite::extension
