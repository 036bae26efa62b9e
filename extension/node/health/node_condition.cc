#include "extension/node/health/node_condition.h"

#include <algorithm>

#include "codec/base/text/lists.h"
#include "codec/base/text/megabytes.h"
#include "raft/net/mtu_probes.h"

namespace dqlite::extension {
namespace {

// An election is shorter, and a query waits for it. So a balancer keeps all servers meanwhile.
constexpr uint64_t kLongestElectionMs = 2000;
// A shorter time would report a member whose host process is being replaced.
constexpr int64_t kSilentAfterMs = 2000;

}  // namespace

const char* state_name(raft::NodeState node_state) {
  switch (node_state) {
    case raft::NodeState::kNew:
      return "new";
    case raft::NodeState::kJoining:
      return "joining";
    case raft::NodeState::kLeader:
      return "leader";
    case raft::NodeState::kFollower:
      return "follower";
    case raft::NodeState::kLeaderless:
      return "leaderless";
    case raft::NodeState::kRemoved:
      return "removed";
    case raft::NodeState::kPoisoned:
      return "failed";
    case raft::NodeState::kStopped:
      break;
  }
  return "stopped";
}

const raft::MemberStatus* own_member(const raft::NodeStatus& status) {
  const auto self = std::ranges::find_if(status.members, &raft::MemberStatus::is_self);
  return self == status.members.end() ? nullptr : &*self;
}

std::vector<raft::MemberStatus> known_members(const raft::NodeStatus& status) {
  std::vector<raft::MemberStatus> members = status.members;
  if (!status.copy.is_copying) return members;

  if (status.leader != 0 && std::ranges::none_of(members, &raft::MemberStatus::is_leader)) {
    raft::MemberStatus& leader = members.emplace_back();
    leader.member = {status.leader, 0, status.leader_address, raft::MemberRole::kVoter};
    leader.is_leader = true;
    leader.endpoint = status.leader_endpoint;
  }
  if (own_member(status) == nullptr) {
    raft::MemberStatus& self = members.emplace_back();
    self.member = {status.identity.node_id, 0, status.address, raft::MemberRole::kStandby};
    self.is_self = true;
    self.copy = status.copy;
  }
  return members;
}

std::string copy_text(const raft::net::CopyProgress& copy) {
  if (!copy.is_copying) return "";
  // A snapshot begins with a small header, which has the real size.
  if (std::max(copy.done_bytes, copy.total_bytes) < base::kBytesPerMb) return "copying";

  const std::string done = "copying, " + std::to_string(copy.done_bytes / base::kBytesPerMb);
  if (copy.total_bytes == 0) return done + " MB";
  return done + " of " + base::megabytes_text(copy.total_bytes);
}

bool is_only_member(const raft::NodeStatus& status) {
  return status.members.size() == 1 && status.members.front().is_self;
}

bool is_spare(const raft::NodeStatus& status) {
  const raft::MemberStatus* self = own_member(status);
  return self != nullptr && !self->is_removed && self->member.role == raft::MemberRole::kSpare;
}

bool takes_part(const raft::NodeStatus& status) {
  using enum raft::NodeState;
  const raft::NodeState node_state = status.node_state;
  return !is_spare(status) && (node_state == kLeader || node_state == kFollower || node_state == kLeaderless);
}

bool lacks_leader(const raft::NodeStatus& status) {
  return takes_part(status) && status.node_state == raft::NodeState::kLeaderless &&
         status.leaderless_ms >= kLongestElectionMs;
}

bool is_silent(const raft::MemberStatus& member) {
  return member.member.role != raft::MemberRole::kSpare && member.silent_ms >= kSilentAfterMs;
}

bool has_responding_majority(const raft::NodeStatus& status) {
  int balance = 0;
  for (const raft::MemberStatus& each : status.members) {
    if (each.member.role == raft::MemberRole::kVoter) balance += is_silent(each) ? -1 : 1;
  }
  return balance > 0;
}

// Any standby may have taken a vote while this node was down.
std::string machines_to_start(const raft::NodeStatus& status) {
  const bool may_know_voters = !status.awaits_entries && !has_responding_majority(status);
  std::string first;
  std::string standbys;
  for (const raft::MemberStatus& each : status.members) {
    if (!is_silent(each) || each.is_refused || each.misses_large_packets ||
        raft::is_replica(each.member, each.replica))
      continue;

    std::string& list = may_know_voters && each.member.role != raft::MemberRole::kVoter ? standbys : first;
    base::append_item(list, each.member.address);
  }

  if (first.empty() || standbys.empty()) return first + standbys;
  return first + " and, if that is not enough, " + standbys;
}

bool may_be_archiving(const raft::MemberStatus& member) {
  return member.has_archive != false && member.member.role != raft::MemberRole::kSpare && !is_silent(member);
}

std::string endpoint_for(const raft::NodeStatus& status, const std::string& address) {
  for (const raft::MemberStatus& each : known_members(status)) {
    if (each.member.address == address && !each.endpoint.empty()) return each.endpoint;
  }
  return address;
}

std::string lookup_remark(const raft::MemberStatus& member) {
  return member.lookup_failure.empty() ? "" : " (" + member.lookup_failure + ")";
}

std::string whole_seconds(uint64_t ms) {
  return std::to_string(ms / 1000) + " s";
}

std::string condition_of(const raft::NodeStatus& status) {
  using raft::NodeState;
  const std::string why = status.warning.empty() ? "" : ": " + status.warning;
  if (is_spare(status) && status.node_state != NodeState::kPoisoned)
    return "this node is a spare and stores no data";
  switch (status.node_state) {
    case NodeState::kNew:
      if (status.replica.is_standby)
        return "this node has role=standby and never creates a cluster; open it with listen= and join=";
      return "this node does not belong to a cluster yet; its first write creates one";
    case NodeState::kJoining:
      return "this node is joining a cluster" + why;
    case NodeState::kLeader:
      return "this node is the leader";
    case NodeState::kFollower:
      return "this node is a follower of " + status.leader_address;
    case NodeState::kLeaderless:
      return "no leader is known" + why;
    case NodeState::kRemoved:
      return "this node was removed from its cluster";
    case NodeState::kPoisoned:
      return "this node has failed: " + status.fault;
    case NodeState::kStopped:
      break;
  }
  return "this node has stopped";
}

std::string why_unreachable(const raft::NodeStatus& status) {
  const bool knows_no_leader =
      status.node_state == raft::NodeState::kLeaderless || status.node_state == raft::NodeState::kJoining;
  if (!knows_no_leader || status.reachability != raft::net::Reachability::kUnreachable) return "";
  return "this node is unreachable at " + status.address +
         ": it can connect to the other members, but they cannot connect to it; check advertise=, the "
         "firewall and the published port, and set may_host=0 for processes that do not run at that address";
}

std::string other_cluster_warning(const raft::NodeStatus& status) {
  if (status.listed_nodes.finding != raft::ListedNodes::Finding::kOtherCluster) return {};
  return formatted(
      "join= leads to another cluster: {}, but this node already has its own cluster, {}, because one of "
      "them has run without join=, or has dqlite-node from an image or a copy; stop the node whose data you "
      "do not need, move its directory away, and start it again; if all machines have such a copy, move only "
      "dqlite-node away on each; to stay separate, remove join=",
      status.listed_nodes.detail, status.identity.cluster_id.text());
}

std::string mtu_obstacle(const raft::NodeStatus& status) {
  for (const raft::MemberStatus& each : status.members) {
    const bool may_lead =
        status.node_state == raft::NodeState::kLeaderless && each.member.role == raft::MemberRole::kVoter;
    if (each.misses_large_packets && (each.is_leader || may_lead))
      return raft::net::mtu_message(each.member.address);
  }
  return "";
}

Status with_refusal(Status outcome, const raft::Node& node) {
  const bool has_waited = outcome.code() == Code::kNoQuorum || outcome.code() == Code::kTimeout;
  if (!has_waited || node.node_state() != raft::NodeState::kLeaderless) return outcome;
  const raft::NodeStatus status = node.status();
  if (!status.departure.empty()) return {outcome.code(), status.departure};
  std::string why = mtu_obstacle(status);
  if (why.empty()) why = why_unreachable(status);
  if (!why.empty() && !outcome.message().contains(why))
    return {outcome.code(), outcome.message() + "; " + why};
  const std::vector<raft::MemberStatus>& members = status.members;
  const auto refusing = std::ranges::find_if(members, &raft::MemberStatus::is_refused);
  if (refusing == members.end() || outcome.message().contains(refusing->problem)) return outcome;
  return {outcome.code(), outcome.message() + "; " + refusing->problem};
}

std::vector<std::string> abridged(std::vector<std::string> messages) {
  constexpr size_t kMostMessages = 4;
  if (messages.size() <= kMostMessages) return messages;
  const size_t others = messages.size() - (kMostMessages - 1);
  messages.resize(kMostMessages);
  messages.back() = std::to_string(others) + " more databases need attention; see dqlite_databases";
  return messages;
}

std::string joined(const std::vector<std::string>& messages) {
  return base::join(messages, "; ");
}

FreshReads fresh_reads(const raft::NodeStatus& status) {
  if (!status.reads_locally_by_default) return {};
  if (status.replica.is_standby) return {"role=standby makes read=local the default"};
  return {"the standby of a sole voter has read=local by default"};
}

}  // namespace dqlite::extension
