#include "extension/server/http/endpoints.h"

#include <algorithm>
#include <charconv>
#include <string_view>
#include <utility>

#include "codec/base/text/json.h"
#include "codec/base/text/lists.h"
#include "codec/base/text/utf8.h"
#include "codec/options/settings.h"
#include "extension/node/health/node_condition.h"
#include "extension/node/report/report_rows.h"
#include "extension/server/admin/table_rows.h"
#include "extension/server/http/reports.h"

namespace dqlite::extension::http {
namespace {

using raft::NodeState;

Response available(const raft::NodeStatus& status) {
  return {200, std::string(state_name(status.node_state)) + "\n"};
}

// A kB has 1024 bytes, as for Patroni.
std::optional<uint64_t> parse_bytes(const std::string& text) {
  constexpr std::string_view kUnits[] = {"b", "kb", "mb", "gb", "tb"};
  uint64_t count = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), count);
  const std::string unit = codec::lower_case(std::string(end, text.data() + text.size()));
  const auto* found = unit.empty() ? kUnits : std::find(std::begin(kUnits), std::end(kUnits), unit);
  if (error != std::errc() || found == std::end(kUnits)) return std::nullopt;
  const auto shift = static_cast<unsigned>(10 * (found - kUnits));
  return std::min(count, (raft::kBeyondLog - 1) >> shift) << shift;
}

// `obstacle`: why the answer is 503 whatever the lag is, or empty.
Response check_with_lag(const raft::NodeStatus& status, const std::string& obstacle,
                        const std::optional<std::string>& lag) {
  const std::optional<uint64_t> limit = lag ? parse_bytes(*lag) : std::nullopt;
  if (lag && !limit)
    return {400, "invalid lag= value: expected a number of bytes, such as 4096, 512kB or 10MB\n"};
  if (!obstacle.empty()) return unavailable(obstacle);
  const raft::MemberStatus* self = own_member(status);
  if (!limit || self == nullptr) return available(status);
  if (!self->lag_bytes) return unavailable("replication lag is unknown: the leader has not reported it yet");
  if (*self->lag_bytes <= *limit) return available(status);
  if (*self->lag_bytes == raft::kBeyondLog) return unavailable("this node needs a snapshot");
  return unavailable("this node is " + std::to_string(*self->lag_bytes) + " bytes behind the leader");
}

constexpr std::chrono::milliseconds kRecent{20};
constexpr std::chrono::milliseconds kConfirmationTime{500};  // the shortest election time-out

std::string json_value(const SqlValue& value) {
  if (const auto* number = std::get_if<int64_t>(&value)) return std::to_string(*number);
  if (const auto* real = std::get_if<double>(&value)) return exact_text(*real);
  const auto* text = std::get_if<std::string>(&value);
  return text == nullptr ? "null" : base::json_string(base::printable_utf8(*text));
}

std::string json_row(const auto& columns, const SqlRow& row) {
  std::string fields;
  for (size_t i = 0; i < row.size(); i++)
    base::append_item(fields, base::json_string(columns[i]) + ": " + json_value(row[i]));
  return "{" + fields + "}";
}

}  // namespace

Response unavailable(const std::string& reason) {
  return {503, base::one_line(reason) + "\n"};
}

Response check_health(const raft::NodeStatus& status, const Health& health) {
  return health.is_live ? available(status) : unavailable(health.summary);
}

Response check_readiness(const raft::NodeStatus& status, const Health& health,
                         const std::optional<std::string>& lag) {
  return check_with_lag(status, health.traffic_obstacle, lag);
}

Response check_replica(const raft::NodeStatus& status, const Health& health,
                       const std::optional<std::string>& lag) {
  const bool is_follower = status.node_state == NodeState::kFollower;
  return check_with_lag(status, is_follower ? health.read_obstacle : health.summary, lag);
}

Response check_active(const raft::NodeStatus& status, const std::string& name) {
  if (!codec::is_lock_name(name))
    return {400, std::string("invalid name of a lock: ") + codec::kLockNameRule + "\n"};

  const auto lock =
      std::ranges::find(status.locks, name, [](const raft::LockStatus& each) { return each.view.name; });
  if (lock == status.locks.end() || !lock->view.fence.is_set())
    return unavailable("nobody holds the lock '" + name + "'");

  // A stopping program may still serve, and no other machine can until it has exited.
  const bool is_stopping = lock->view.is_program_stopping();
  if (lock->is_active_here) return {200, is_stopping ? "stopping\n" : "active\n"};
  if (is_stopping)
    return unavailable(
        formatted("the lock '{}' is held by {}, whose program is stopping", name, lock->view.address));

  const bool runs_elsewhere = lock->view.is_running && lock->view.member != status.identity.node_id;
  return unavailable(
      formatted("the lock '{}' is held by {}{}", name, lock->view.address,
                runs_elsewhere ? ", which runs the program" : ", but its program is not known to run"));
}

Response Endpoints::answer(const Request& request) {
  constexpr std::string_view kActivePrefix = "/active/";
  const std::string& path = request.path;
  if (node_.shutdown().has_begun()) {
    const std::string obstacle = node_.consensus().status().stop_obstacle;
    return unavailable("the node is shutting down in this process" +
                       (obstacle.empty() ? "" : ": " + obstacle));
  }
  refresh();
  if (path == "/leader" || path == "/primary" || path == "/read-write") return leader();
  if (path == "/replica") return check_replica(status_, health_, request.parameter("lag"));
  if (path == "/health" || path == "/liveness") return check_health(status_, health_);
  if (path == "/ready" || path == "/readiness" || path == "/read-only")
    return check_readiness(status_, health_, request.parameter("lag"));
  if (path == "/active") return check_active(status_, codec::kDefaultLockName);
  if (path.starts_with(kActivePrefix)) return check_active(status_, path.substr(kActivePrefix.size()));
  if (path == "/status") return status_json(node_, status_, health_);
  if (path == "/metrics")
    return metrics(node_, status_, health_, request.accept.contains("application/openmetrics-text"));
  if (path == "/") return page(node_, status_, health_);
  return {
      404,
      "unknown path; the valid paths are /, /leader, /primary, /replica, /health, /ready, /active, /status and /metrics\n"};
}

// A leader that is cut off still believes that it leads, for an election time-out. So it asks the others.
Response Endpoints::leader() {
  const raft::Term term = node_.storage().replication().leadership().write_term();
  if (!health_.is_ready || term == 0 || node_.consensus().node_state() != raft::NodeState::kLeader)
    return unavailable(health_.summary);
  if (term != confirmed_term_ || Clock::now() >= confirmed_until_) {
    is_confirmed_ = node_.consensus().confirm_leadership(term, Clock::now() + kConfirmationTime).is_ok();
    confirmed_term_ = term;
    confirmed_until_ = Clock::now() + kRecent;
  }
  return is_confirmed_ ? Response{200, "leader\n"}
                       : unavailable("cannot confirm leadership: a majority of the voters did not respond");
}

void Endpoints::refresh() {
  if (Clock::now() < status_until_ && status_.node_state == node_.consensus().node_state()) return;
  HealthFacts facts = node_.health().facts();
  health_ = assess_health(facts);
  status_ = std::move(facts.status);
  status_until_ = Clock::now() + kRecent;
}

Response status_json(LocalNode& node, const raft::NodeStatus& status, const Health& health) {
  std::string values;
  std::string databases;
  for (const SqlRow& row : status_rows(node, status, health)) {
    if (text_at(row, 0) == "database") {
      base::append_item(databases, json_value(row[1]));
    } else {
      values += "    " + json_value(row[0]) + ": " + json_value(row[1]) + ",\n";
    }
  }
  std::string members;
  for (const raft::MemberStatus& member : status.members)
    base::append_item(members, "\n    " + json_row(kClusterColumns, cluster_row(member)), ",");
  std::string locks;
  for (const ServiceVerdict& service : health.services)
    base::append_item(locks, json_row(column_names<LockReport>(), encode_row(service.lock)));
  return {200,
          "{\n  \"status\": {\n" + values + "    \"database\": [" + databases + "]\n  },\n  \"cluster\": [" +
              members + "\n  ],\n  \"single\": [" + locks + "]\n}\n",
          "application/json"};
}

}  // namespace dqlite::extension::http
