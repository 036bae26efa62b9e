#include "extension/node/health.h"

#include <algorithm>

#include "codec/base/megabytes.h"
#include "extension/node/advisor.h"
#include "extension/node/node_condition.h"

namespace dqlite::extension {
namespace {

using raft::NodeState;
using Messages = std::vector<std::string>;

// Disks of virtual machines pause for a second or two. A shorter time would take all nodes out of a balancer
// then.
constexpr uint64_t kLongestDelayMs = 3000;

// Adds the messages that are not empty, and not in `list` yet.
void add_messages(Messages& list, const Messages& messages) {
  for (const std::string& message : messages) {
    const auto holds_it = [&](const std::string& known) { return known.find(message) != std::string::npos; };
    if (!message.empty() && std::ranges::none_of(list, holds_it)) list.push_back(message);
  }
}

// Returns why the node does not serve in a state that needs no attention of its own, or an empty text.
std::string normal_obstacle(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  // A node that is to join counts as new until it has looked up its targets and stored them.
  if (status.node_state == NodeState::kNew) {
    if (facts.is_meant_to_join) return "this node has not yet joined the cluster specified in its URI";
    return status.replica.is_standby ? condition_of(status) : "";
  }
  if (!takes_part(status)) return condition_of(status);
  if (status.node_state == NodeState::kLeaderless)
    return facts.is_caught_up && !lacks_leader(status) ? "" : condition_of(status);
  if (status.snapshot_size == 0) return facts.is_caught_up ? "" : "this node is catching up";

  return "this node is catching up from a snapshot: " +
         std::to_string(status.snapshot_received / base::kBytesPerMb) + " MB of " +
         base::megabytes_text(status.snapshot_size) + " matched or fetched";
}

// Returns a condition that is worth telling although it needs no attention, or an empty text.
std::string normal_condition(const HealthFacts& facts) {
  if (!facts.status.warning.empty() || is_spare(facts.status)) return "";
  const std::string obstacle = normal_obstacle(facts);
  return obstacle.empty() && facts.status.node_state == NodeState::kNew ? condition_of(facts.status)
                                                                        : obstacle;
}

// Returns what delays a member by seconds, or an empty text.
std::string delay_of(const raft::NodeStatus& status) {
  if (status.age_ms >= kLongestDelayMs) {
    return "the consensus thread of this node has not run for " + whole_seconds(status.age_ms) +
           "; check the machine's memory and CPU load";
  }
  if (status.log_stall_ms >= kLongestDelayMs) {
    return "no write to the Raft log has finished for " + whole_seconds(status.log_stall_ms) +
           "; check this node's disk";
  }
  const bool has_other_cause = status.node_state == NodeState::kLeaderless || status.snapshot_size != 0;
  if (status.behind_ms < kLongestDelayMs || has_other_cause) return "";
  return "this node is lagging: transactions have been waiting for " + whole_seconds(status.behind_ms) +
         " to be applied here; if this persists, check the members' disks and the network between them";
}

std::string slow_leader_warning(const raft::NodeStatus& status) {
  if (!status.has_slow_disk || status.node_state != NodeState::kLeader) return "";
  return "commits are slow: this node is the leader, and its disk is slower than those of the other voters; check the disk, or "
         "move leadership with dqlite_transfer()";
}

// Returns why a follower's write would not be committed by its leader, or an empty text.
std::string leader_obstacle(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  if (status.node_state != NodeState::kFollower) return "";
  if (!facts.expired_certificate.empty()) return facts.expired_certificate;
  const std::string leader = "the leader, " + status.leader_address + ", ";
  if (status.is_leader_unfit)
    return leader + "cannot commit writes from other members; see the warning on the leader for the cause";
  const auto member = std::ranges::find_if(status.members, &raft::MemberStatus::is_leader);
  if (member == status.members.end() || member->grants_leases.value_or(true)) return "";
  return leader + "runs a version that does not accept writes from other nodes; upgrade it";
}

// A follower may hear a leader that it cannot call, and then neither acknowledges entries nor sends writes.
std::string unreachable_leader(const raft::NodeStatus& status) {
  const auto leader = std::ranges::find_if(status.members, &raft::MemberStatus::is_leader);
  if (status.node_state != NodeState::kFollower || leader == status.members.end() || !is_silent(*leader))
    return "";
  return "the leader, " + status.leader_address + ", is not responding to this node" +
         lookup_remark(*leader) +
         (leader->is_refused ? ": " + leader->problem : "; check that each node can connect to the other");
}

std::string missing_leader(const raft::NodeStatus& status) {
  if (!lacks_leader(status)) return "";
  Messages messages = {
      "no leader is known; check that a majority of the voters are running and can reach each other"};
  for (const raft::MemberStatus& member : status.members) {
    if (member.is_refused) {
      add_messages(messages, {member.problem});
    } else if (is_silent(member) && !raft::is_replica(member.member, member.replica)) {
      messages.push_back(member.member.address + " is not responding" + lookup_remark(member));
    }
  }
  return joined(messages);
}

// Marks the faults that end by themselves once all members have started.
void mark_transient(const HealthFacts& facts, std::vector<Advice>& advice) {
  const raft::NodeStatus& status = facts.status;
  const bool is_joining = status.node_state == NodeState::kNew || status.node_state == NodeState::kJoining;
  const Messages transient = {is_joining || status.awaits_entries ? status.warning : "", facts.missing_voters,
                              missing_leader(status), unreachable_leader(status)};
  for (Advice& each : advice) each.may_be_transient |= std::ranges::count(transient, each.text) != 0;
}

}  // namespace

Health assess_health(const HealthFacts& facts) {
  const raft::NodeStatus& status = facts.status;
  Messages faults;
  add_messages(faults, facts.storage_faults);
  const bool serves_the_rest = (status.members.size() == 1 || facts.do_others_share_faults) &&
                               facts.has_sound_database && !facts.database_faults.empty();
  if (!serves_the_rest) add_messages(faults, facts.database_faults);
  const bool is_unfit = !faults.empty() || !facts.expired_certificate.empty();
  add_messages(faults, {facts.missing_voters});
  add_messages(faults, facts.problems);
  Messages write_faults;
  std::string cause;  // of a state that needs attention, in more detail than `normal_obstacle`
  if (takes_part(status)) {
    add_messages(faults, {serves_the_rest ? "" : status.corruption, status.log_full, delay_of(status),
                          unreachable_leader(status)});
    add_messages(write_faults, {leader_obstacle(facts)});
    // An expired certificate explains by itself why no member answers.
    if (facts.expired_certificate.empty()) cause = missing_leader(status);
    if (!status.departure.empty()) cause = status.departure;
  }
  if (status.node_state == NodeState::kPoisoned) cause = condition_of(status);

  Messages obstacles;
  add_messages(obstacles, cause.empty() ? Messages{normal_obstacle(facts)} : Messages{cause, status.warning});
  add_messages(obstacles, faults);
  Health health;
  health.is_live = status.node_state != NodeState::kPoisoned && status.node_state != NodeState::kStopped;
  health.is_current = obstacles.empty();
  add_messages(obstacles, write_faults);
  health.is_ready = obstacles.empty();
  if (!facts.missing_voters.empty()) {
    health.fitness = raft::Fitness::kWaiting;
  } else if (is_unfit) {
    health.fitness = raft::Fitness::kUnfit;
  }
  health.summary = health.is_ready ? condition_of(status) : joined(obstacles);
  const std::string removal = removed_replica_warning(status);
  Messages troubles;
  add_messages(troubles, {removal.empty() ? status.warning : removal, cause, status.departure});
  for (const Messages& messages : {faults, facts.database_faults, write_faults, facts.warnings})
    add_messages(troubles, messages);
  add_messages(troubles, {facts.expired_certificate, slow_leader_warning(status)});
  Messages notices = troubles;  // so that none repeats a trouble
  add_messages(notices, {cause.empty() ? normal_condition(facts) : ""});
  add_messages(notices, facts.notices);
  notices.erase(notices.begin(), notices.begin() + std::ssize(troubles));
  health.advice = advise(facts, troubles, notices);
  mark_transient(facts, health.advice);
  health.context = context_on_machine(status.address, facts.directory);
  for (const Advice& each : health.advice) {
    if (each.is_warning) health.warnings.push_back(advice_text(each, health.context));
  }
  return health;
}

}  // namespace dqlite::extension
