#include "extension/sql/position_functions.h"

#include <algorithm>
#include <vector>

#include "codec/base/random.h"
#include "extension/admin/leader_commands.h"
#include "extension/admin/position_commands.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

// Returns the handle's connections to databases of the node.
std::vector<vfs::Connection*> connections_to(const ConnectionNode& node) {
  std::vector<vfs::Connection*> all = vfs::ConnectionRegistry::of(node.connection->handle());
  std::erase_if(all, [&](vfs::Connection* each) {
    return each->node().directory() != node.connection->node().directory();
  });
  return all;
}

// Returns one that holds WRITE, or null.
vfs::Connection* writing_connection(const ConnectionNode& node) {
  for (vfs::Connection* each : connections_to(node)) {
    if (each->is_writing(node.connection->handle())) return each;
  }
  return nullptr;
}

// kNotFound: the node belongs to no cluster.
Result<LogPosition> position_of_node(const ConnectionNode& node, const CommandCall& call) {
  DQLITE_TRY_VALUE(const SqlRows rows, node.run(kPositionCommand, call));
  const std::optional<LogPosition> position =
      LogPosition::parse(rows.empty() ? "" : text_at(rows.front(), 0));
  if (!position) return Status(Code::kNotFound, "this node does not belong to a cluster yet");
  return *position;
}

}  // namespace

// The position is that of the handle's databases, which other nodes reach sooner than the newest entry.
Result<SqlRows> position_of_connection(const ConnectionNode& node, const CommandCall& call) {
  if (writing_connection(node) != nullptr) {
    return Status(Code::kRefused,
                  "cannot call dqlite_position() inside a write transaction; call it after COMMIT");
  }
  if (node.connection->lacks_own_write()) {
    const Result<SqlRows> seen = node.run(kCatchUpCommand, call);
    if (!seen)
      return seen.status().in(
          "this node has not yet applied the writes that this connection made on the leader");
    node.connection->set_lacks_own_write(false);
  }
  Result<LogPosition> position = position_of_node(node, call);
  if (position.status().code() == Code::kNotFound) return SqlRows{};
  DQLITE_TRY(position);
  position->index = 0;
  for (vfs::Connection* each : connections_to(node))
    position->index = std::max(position->index, each->position());
  return one_value(position->text());
}

Result<SqlRows> wait_for_position(const ConnectionNode& node, const CommandCall& call) {
  const auto* text = value_at<std::string>(call.arguments, 0);
  if (text != nullptr ? text->empty() : value_at<std::nullptr_t>(call.arguments, 0) != nullptr)
    return one_value(int64_t{1});
  for (const vfs::Connection* each : connections_to(node)) {
    if (!each->has_snapshot()) continue;
    return Status(Code::kRefused,
                  "cannot call dqlite_wait() while this connection is reading " + each->name() +
                      ": its snapshot would remain stale; finish the transaction or statement, "
                      "then run SELECT dqlite_wait(...) by itself");
  }
  return node.run(kWaitCommand, call);
}

Result<SqlRows> name_of_transaction(const ConnectionNode& node, const CommandCall& call) {
  vfs::Connection* writing = writing_connection(node);
  if (writing == nullptr) {
    return Status(Code::kRefused,
                  "no write transaction is open; call dqlite_transaction() after BEGIN IMMEDIATE, or after "
                  "the first write");
  }
  DQLITE_TRY_VALUE(const LogPosition position, position_of_node(node, call));
  vfs::TransactionName named = writing->transaction_name();
  if (named.name == 0) {
    DQLITE_TRY_VALUE(const uint64_t random, base::random_number());
    named = {vfs::Outcomes::name_of(random), std::max<uint64_t>(position.index, 1)};
    writing->name_transaction(named);
  }
  return one_value(LogPosition{position.cluster, named.after, named.name}.text());
}

Result<SqlRows> outcome_of_transaction(const ConnectionNode& node, const CommandCall& call) {
  // The question would end the asker's own transaction.
  const std::optional<LogPosition> position = LogPosition::parse(text_at(call.arguments, 0));
  const bool is_own =
      position && position->name != 0 && position->transaction() == node.connection->transaction_name();
  Result<SqlRows> rows =
      is_own
          ? SqlRows{SqlRow{"unknown", "the outcome is unknown: the transaction is open on this connection"}}
          : node.run(kOutcomeCommand, call);
  const std::string reason = rows && !rows->empty() ? text_at(rows->front(), 1) : "";
  if (!reason.empty()) vfs::report_error(node.connection->handle(), SQLITE_WARNING, reason);
  return rows;
}

}  // namespace dqlite::extension
