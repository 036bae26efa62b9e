#include "extension/programs/ctl/contact/failover_answer.h"

namespace dqlite::ctl {
namespace {

// Returns the member whose answer about a failover counts: the leader, or else a follower, or else any other. Null if none has one.
const MemberHealth* failover_reporter(const HealthReport& health) {
  const MemberHealth* chosen = nullptr;
  for (const MemberHealth& member : health.members) {
    if (member.failover.empty()) continue;

    if (member.state == ReportedState::kLeader) return &member;
    if (chosen == nullptr || member.state == ReportedState::kFollower) chosen = &member;
  }
  return chosen;
}

}  // namespace

// The members take two seconds to notice a dead machine, but this command has just failed to connect to it.
std::string failover_answer(const HealthReport& health, const Table& locks) {
  const MemberHealth* reporter = failover_reporter(health);
  if (reporter == nullptr) return "";
  if (!reporter->has_failover) return reporter->failover;

  for (size_t lock = 0; lock < locks.rows.size(); lock++) {
    size_t voters = 0;
    size_t survivors = 0;
    std::string missing;
    for (const MemberHealth& member : health.members) {
      const bool is_holder = member.address == locks.at(lock, "address").text;
      const bool is_unreachable = member.state == ReportedState::kUnreachable;
      if (is_holder && is_unreachable)
        return "no: the active machine, " + member.address + ", is not responding";
      if (member.role != ReportedRole::kVoter) continue;

      voters++;
      if (is_unreachable) missing = member.address;
      if (!is_unreachable && !is_holder) survivors++;
    }
    if (!missing.empty() && 2 * survivors <= voters)
      return "no: the database would have no majority, because " + missing + " is not responding";
  }
  return reporter->failover;
}

}  // namespace dqlite::ctl
