#include "extension/node/health.h"

#include <algorithm>

#include "extension/node/node_condition.h"

namespace dqlite::extension {
namespace {

using raft::Standing;
using Sentences = std::vector<std::string>;

// An election is shorter, and a query waits for it. So a balancer keeps all servers meanwhile.
constexpr uint64_t kLongestElectionMs = 2000;
// A shorter time would report a member whose host process is being replaced.
constexpr int64_t kSilentAfterMs = 2000;
// Disks of virtual machines pause for a second or two. A shorter time would take all nodes out of a balancer
// then.
constexpr uint64_t kLongestDelayMs = 3000;

// Adds the sentences that are not empty, and not in `list` yet.
void add_sentences(Sentences& list, const Sentences& sentences) {
  for (const std::string& sentence : sentences) {
    const auto holds_it = [&](const std::string& known) { return known.find(sentence) != std::string::npos; };
    if (!sentence.empty() && std::ranges::none_of(list, holds_it)) list.push_back(sentence);
  }
}

std::string whole_seconds(uint64_t ms) {
  return std::to_string(ms / 1000) + " s";
}

// True for a member that runs and gets the log.
bool takes_part(const raft::NodeStatus& status) {
  const Standing standing = status.standing;
  return !is_spare(status) && (standing == Standing::kLeader || standing == Standing::kFollower ||
                               standing == Standing::kLeaderless);
}

// Returns why the node does not serve in a state that needs no attention of its own, or an empty text.
std::string normal_obstacle(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  // A node that is to join counts as new until it has looked up its targets and stored them.
  if (status.standing == Standing::kNew)
    return facts.is_meant_to_join ? "this node has not joined the cluster that its URI names" : "";
  if (!takes_part(status)) return condition_of(status);
  if (status.standing == Standing::kLeaderless)
    return facts.is_caught_up && status.leaderless_ms < kLongestElectionMs ? "" : condition_of(status);
  return facts.is_caught_up && status.snapshot_size == 0 ? "" : "this node is catching up";
}

// Returns what delays a member by seconds, or an empty text.
std::string delay_of(const raft::NodeStatus& status) {
  if (status.age_ms >= kLongestDelayMs) {
    return "the consensus thread of this node has not run for " + whole_seconds(status.age_ms) +
           ": check the memory and the processors of the machine";
  }
  if (status.log_stall_ms >= kLongestDelayMs) {
    return "no write to the Raft log has finished for " + whole_seconds(status.log_stall_ms) +
           ": check the disk of this node";
  }
  const bool has_other_cause = status.standing == Standing::kLeaderless || status.snapshot_size != 0;
  if (status.behind_ms < kLongestDelayMs || has_other_cause) return "";
  return "this node is behind: transactions have waited for " + whole_seconds(status.behind_ms) +
         " to take effect here; if that lasts, check the disks of the members and the network between them";
}

// Returns why a follower's write would not be committed by its leader, or an empty text.
std::string leader_obstacle(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  if (status.standing != Standing::kFollower) return "";
  if (!facts.expired_certificate.empty()) return facts.expired_certificate;
  const std::string leader = "the leader, " + status.leader_address + ", ";
  if (status.is_leader_unfit) return leader + "cannot commit for other members: its own warning says why";
  const auto member = std::ranges::find_if(status.members, &raft::MemberStatus::is_leader);
  if (member == status.members.end() || member->lends.value_or(true)) return "";
  return leader +
         "has a version that takes no writes from other nodes: upgrade it, or call dqlite_transfer()";
}

// A follower may hear a leader that it cannot call, and then neither acknowledges entries nor sends writes.
std::string unreachable_leader(const raft::NodeStatus& status) {
  const auto leader = std::ranges::find_if(status.members, &raft::MemberStatus::is_leader);
  if (status.standing != Standing::kFollower || leader == status.members.end() || !is_silent(*leader))
    return "";
  return "the leader, " + status.leader_address + ", does not answer this node: " +
         (leader->is_refused ? leader->problem : "let the two reach each other in both directions");
}

std::string missing_leader(const raft::NodeStatus& status) {
  if (status.standing != Standing::kLeaderless || status.leaderless_ms < kLongestElectionMs) return "";
  Sentences sentences = {"no leader is known: start a majority of the voters, and let them reach each other"};
  for (const raft::MemberStatus& member : status.members) {
    if (member.is_refused) {
      add_sentences(sentences, {member.problem});
    } else if (is_silent(member)) {
      sentences.push_back(member.member.address + " does not answer");
    }
  }
  return joined(sentences);
}

}  // namespace

bool is_silent(const raft::MemberStatus& member) {
  return member.member.role != raft::MemberRole::kSpare && member.silent_ms >= kSilentAfterMs;
}

Health assess_health(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  Sentences faults;
  add_sentences(faults, facts.storage_faults);
  const bool is_unfit = !faults.empty() || !facts.expired_certificate.empty();
  add_sentences(faults, {facts.missing_voters});
  add_sentences(faults, facts.problems);
  Sentences write_faults;
  std::string cause;  // of a state that needs attention, in more detail than `normal_obstacle`
  if (takes_part(status)) {
    add_sentences(faults, {status.corruption, status.log_full, delay_of(status), unreachable_leader(status)});
    add_sentences(write_faults, {leader_obstacle(facts)});
    // An expired certificate explains by itself why no member answers.
    if (facts.expired_certificate.empty()) cause = missing_leader(status);
  }
  if (status.standing == Standing::kPoisoned) cause = condition_of(status);

  Sentences obstacles;
  add_sentences(obstacles,
                cause.empty() ? Sentences{normal_obstacle(facts)} : Sentences{cause, status.warning});
  add_sentences(obstacles, faults);
  Health health;
  health.is_live = status.standing != Standing::kPoisoned && status.standing != Standing::kStopped;
  health.is_current = obstacles.empty();
  add_sentences(obstacles, write_faults);
  health.is_ready = obstacles.empty();
  if (!facts.missing_voters.empty()) {
    health.fitness = raft::Fitness::kWaiting;
  } else if (is_unfit) {
    health.fitness = raft::Fitness::kUnfit;
  }
  health.summary = health.is_ready ? condition_of(status) : joined(obstacles);
  add_sentences(health.warnings, {status.warning, cause});
  for (const Sentences& sentences : {faults, write_faults, facts.warnings})
    add_sentences(health.warnings, sentences);
  add_sentences(health.warnings, {facts.expired_certificate});
  return health;
}

}  // namespace dqlite::extension
