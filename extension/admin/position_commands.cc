#include "extension/admin/position_commands.h"

#include <algorithm>
#include <array>
#include <cinttypes>
#include <cstdio>
#include <cstdlib>

#include "extension/admin/outcome_search.h"
#include "extension/node/node_condition.h"

namespace dqlite::extension {
namespace {

// How soon a wait notices an interrupt.
constexpr std::chrono::milliseconds kWaitStep{50};

std::optional<uint32_t> cluster_of(const raft::NodeStatus& status) {
  if (!status.identity.cluster_id.is_set()) return std::nullopt;
  return static_cast<uint32_t>(status.identity.cluster_id.high >> 32);
}

// Waits until the node has applied the entry of `position`. kTimeout: it has not in time.
Status reach(LocalNode& node, const LogPosition& position, const CommandCall& call, Deadline deadline) {
  for (;;) {
    // A node that joins learns its cluster, and dqlite_recover() changes it.
    const raft::NodeStatus status = node.consensus().status();
    const std::optional<uint32_t> cluster = cluster_of(status);
    if (cluster ? cluster != position.cluster : status.node_state == raft::NodeState::kNew) {
      return {Code::kInvalid,
              position.text() + " belongs to a different cluster: this node's cluster_id in dqlite_status " +
                  (cluster ? "has a different prefix" : "is empty")};
    }
    if (cluster && status.applied_index >= position.index) return Status::ok();
    if (call.is_cancelled()) return interrupted();
    if (Clock::now() >= deadline) {
      return {Code::kTimeout, "timed out waiting for position " + position.text() +
                                  ": this node has applied entry " + std::to_string(status.applied_index) +
                                  " of " + std::to_string(position.index) +
                                  "; see state and warning in dqlite_status"};
    }
    node.consensus().expect_entry(std::min(position.index, status.last_index + 1));
    Status waited = node.consensus().wait_applied(std::max<uint64_t>(position.index, 1),
                                                  std::min(deadline, Clock::now() + kWaitStep));
    if (!waited && waited.code() != Code::kTimeout) return waited;
  }
}

Result<SqlRows> applied_position(LocalNode& node, const CommandCall&) {
  const raft::NodeStatus status = node.consensus().status();
  if (is_spare(status)) {
    return Status(Code::kRefused,
                  "this node has no position: it is a spare and stores no data; ask the leader with "
                  "dqlite_query(NULL, 'SELECT dqlite_position()')");
  }
  const std::optional<uint32_t> cluster = cluster_of(status);
  return cluster ? one_value(LogPosition{*cluster, status.applied_index}.text()) : SqlRows{};
}

Result<SqlRows> wait_until_applied(LocalNode& node, const CommandCall& call) {
  const std::optional<LogPosition> position = LogPosition::parse(text_at(call.arguments, 0));
  if (!position || position->name != 0)
    return Status(
        Code::kInvalid,
        "invalid argument to dqlite_wait(): expected a value returned by dqlite_position(), or NULL");
  DQLITE_TRY(reach(node, *position, call, call.deadline()));
  return one_value(int64_t{1});
}

Result<SqlRows> tell_outcome(LocalNode& node, const CommandCall& call) {
  const std::optional<LogPosition> position = LogPosition::parse(text_at(call.arguments, 0));
  if (!position || position->name == 0)
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_outcome(): expected a value returned by dqlite_transaction()");
  const Deadline deadline = call.deadline();
  Status status = reach(node, *position, call, deadline);
  if (status) {
    const Result<bool> is_committed =
        OutcomeSearch(node, position->transaction(), call.is_cancelled, deadline).decide();
    if (is_committed) return one_value(*is_committed ? "committed" : "not committed");
    status = is_committed.status();
  }
  if (call.is_cancelled()) return interrupted();
  if (status.code() == Code::kInvalid || failure_class(status.code()) == FailureClass::kFatal) return status;
  return SqlRows{SqlRow{"unknown", "the outcome is unknown: " + status.message()}};
}

}  // namespace

std::string LogPosition::text() const {
  std::array<char, 48> out{};
  if (name == 0) {
    std::snprintf(out.data(), out.size(), "p-%08" PRIx32 "-%" PRIx64, cluster, index);
  } else {
    std::snprintf(out.data(), out.size(), "t-%08" PRIx32 "-%" PRIx64 "-%" PRIx64, cluster, index, name);
  }
  return out.data();
}

std::optional<LogPosition> LogPosition::parse(const std::string& text) {
  std::array<uint64_t, 3> numbers{};
  size_t dash = 0;
  for (uint64_t& number : numbers) {
    dash = text.find('-', dash);
    if (dash != std::string::npos) number = std::strtoull(text.c_str() + ++dash, nullptr, 16);
  }
  const LogPosition position{static_cast<uint32_t>(numbers[0]), numbers[1], numbers[2]};
  const bool is_possible =
      position.name == 0 || (position.name == vfs::Outcomes::name_of(position.name) && position.index != 0);
  return is_possible && position.text() == text ? std::optional(position) : std::nullopt;
}

const AdminCommand kPositionCommand = {"place", applied_position};
const AdminCommand kWaitCommand = {"dqlite_wait", wait_until_applied};
const AdminCommand kOutcomeCommand = {"dqlite_outcome", tell_outcome};

}  // namespace dqlite::extension
