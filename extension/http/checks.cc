#include "extension/http/checks.h"

#include <algorithm>
#include <charconv>
#include <string_view>

#include "codec/base/utf8.h"
#include "extension/node_condition.h"
#include "vfs/sqlite/parameter_names.h"

namespace dqlite::extension::http {
namespace {

using raft::Standing;

// An election is shorter, and a query waits for it. So a balancer keeps all servers meanwhile.
constexpr uint64_t kLongestElectionMs = 2000;

const raft::MemberStatus* own_member(const raft::NodeStatus& status) {
  const auto self = std::find_if(status.members.begin(), status.members.end(),
                                 [](const raft::MemberStatus& member) { return member.is_self; });
  return self == status.members.end() ? nullptr : &*self;
}

bool is_spare(const raft::NodeStatus& status) {
  const raft::MemberStatus* self = own_member(status);
  return self != nullptr && !self->is_removed && self->member.role == raft::MemberRole::kSpare;
}

Response available(const raft::NodeStatus& status) {
  return {200, std::string(standing_name(status.standing)) + "\n"};
}

// A kB has 1024 bytes, as for Patroni.
std::optional<uint64_t> parse_bytes(const std::string& text) {
  constexpr std::string_view kUnits[] = {"b", "kb", "mb", "gb", "tb"};
  uint64_t count = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), count);
  const std::string unit = vfs::lower_case(std::string(end, text.data() + text.size()));
  const auto* found = unit.empty() ? kUnits : std::find(std::begin(kUnits), std::end(kUnits), unit);
  if (error != std::errc() || found == std::end(kUnits)) return std::nullopt;
  const auto shift = static_cast<unsigned>(10 * (found - kUnits));
  return std::min(count, (raft::kBeyondLog - 1) >> shift) << shift;
}

}  // namespace

Response unavailable(const std::string& reason) {
  return {503, base::printable_utf8(reason) + "\n"};
}

std::string condition_of(const raft::NodeStatus& status) {
  const std::string why = status.warning.empty() ? "" : ": " + status.warning;
  if (is_spare(status) && status.standing != Standing::kPoisoned)
    return "this node is a spare, and gets no data";
  switch (status.standing) {
    case Standing::kNew:
      return "this node belongs to no cluster yet: its first write founds one";
    case Standing::kJoining:
      return "this node is joining a cluster" + why;
    case Standing::kLeader:
      return "this node leads";
    case Standing::kFollower:
      return "this node follows " + status.leader_address;
    case Standing::kLeaderless:
      return "no leader is known" + why;
    case Standing::kRemoved:
      return "this node was removed from its cluster";
    case Standing::kPoisoned:
      return "this node has failed: " + status.fault;
    case Standing::kStopped:
      break;
  }
  return "this node has stopped";
}

Response check_health(const raft::NodeStatus& status) {
  const bool has_ended = status.standing == Standing::kPoisoned || status.standing == Standing::kStopped;
  return has_ended ? unavailable(condition_of(status)) : available(status);
}

Response check_readiness(const raft::NodeStatus& status, bool is_caught_up) {
  if (status.standing == Standing::kNew) return available(status);
  const bool elects = status.standing == Standing::kLeaderless && status.leaderless_ms < kLongestElectionMs;
  const bool has_leader = status.standing == Standing::kLeader || status.standing == Standing::kFollower;
  if (is_spare(status) || !(has_leader || (elects && is_caught_up))) return unavailable(condition_of(status));
  if (!is_caught_up || status.snapshot_size != 0) return unavailable("this node is catching up");
  return available(status);
}

Response check_replica(const raft::NodeStatus& status, const std::optional<std::string>& lag) {
  const std::optional<uint64_t> limit = lag ? parse_bytes(*lag) : std::nullopt;
  if (lag && !limit) return {400, "lag= takes a number of bytes, such as 4096, 512kB or 10MB\n"};
  const raft::MemberStatus* self = own_member(status);
  if (status.standing != Standing::kFollower || self == nullptr || is_spare(status))
    return unavailable(condition_of(status));
  if (status.snapshot_size != 0) return unavailable("this node is getting a snapshot");
  if (!limit) return available(status);
  if (!self->lag_bytes) return unavailable("the leader has not said how far behind this node is");
  if (*self->lag_bytes <= *limit) return available(status);
  if (*self->lag_bytes == raft::kBeyondLog) return unavailable("this node needs a snapshot");
  return unavailable("this node is " + std::to_string(*self->lag_bytes) + " bytes behind");
}

}  // namespace dqlite::extension::http
