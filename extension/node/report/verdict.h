// Judges a merged report: the conclusions that no member can draw from its own view. Pure.
#pragma once

#include "extension/node/report/cluster_report.h"

namespace dqlite::extension {

// A member, as far as it matters for a majority after the loss of the active machine.
struct QuorumMember {
  std::string address;
  bool is_voter = true;
  bool is_active = false;
  bool responds = true;
  std::string obstacle{};  // why a commit could not rely on the member although it responds
};

// Returns why the database would stop without the active machine, or an empty text. A node applies this rule to what Raft knows
// (extension/node/health/failover.h), and `judge_failover` applies it to the outcome of the requests for the report.
std::string quorum_obstacle(const std::vector<QuorumMember>& members);

// Returns nothing if no member has answered.
std::optional<Failover> judge_failover(const ClusterReport& report);
// True if all members are known to be ready, and none of them reports a failure.
bool is_healthy(const ClusterReport& report);
// True if the members' answers together show that the advice is not needed. The member that gives it may be cut off.
bool is_needless(const MemberAdvice& advice, const ClusterReport& report);

}  // namespace dqlite::extension
