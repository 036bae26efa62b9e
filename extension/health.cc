#include "extension/health.h"

#include <algorithm>

#include "extension/node_condition.h"

namespace dqlite::extension {
namespace {

using raft::Standing;

// An election is shorter, and a query waits for it. So a balancer keeps all servers meanwhile.
constexpr uint64_t kLongestElectionMs = 2000;

// Adds the sentences that are not empty, and not in `list` yet.
void add_sentences(std::vector<std::string>& list, const std::vector<std::string>& sentences) {
  for (const std::string& sentence : sentences) {
    const auto holds_it = [&](const std::string& known) { return known.find(sentence) != std::string::npos; };
    if (!sentence.empty() && std::ranges::none_of(list, holds_it)) list.push_back(sentence);
  }
}

// Returns why the node's place in its cluster keeps it from serving, or an empty text.
std::string membership_obstacle(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  switch (status.standing) {
    case Standing::kNew:
      // A node that is to join counts as new until it has looked up its targets and stored them.
      return facts.is_meant_to_join ? "this node has not joined the cluster that its URI names" : "";
    case Standing::kLeader:
    case Standing::kFollower:
      if (is_spare(status)) break;
      return facts.is_caught_up && status.snapshot_size == 0 ? "" : "this node is catching up";
    case Standing::kLeaderless:
      if (is_spare(status) || !facts.is_caught_up || status.leaderless_ms >= kLongestElectionMs) break;
      return "";
    default:
      break;
  }
  return condition_of(status);
}

}  // namespace

Health assess_health(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  std::vector<std::string> obstacles;
  add_sentences(obstacles, {membership_obstacle(facts)});
  add_sentences(obstacles, facts.problems);
  Health health;
  health.is_live = status.standing != Standing::kPoisoned && status.standing != Standing::kStopped;
  health.is_ready = obstacles.empty();
  health.summary = health.is_ready ? condition_of(status) : joined(obstacles);
  add_sentences(health.warnings, {status.warning});
  add_sentences(health.warnings, facts.problems);
  add_sentences(health.warnings, facts.warnings);
  return health;
}

}  // namespace dqlite::extension
