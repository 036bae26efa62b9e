#include "extension/sql/tables.h"

#include <algorithm>
#include <utility>

#include "extension/node/health/node_condition.h"
#include "extension/server/admin/health_rows.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/server/gateway/failure.h"
#include "extension/server/process/node_registry.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/key_functions.h"
#include "extension/sql/read_only_table.h"
#include "vfs/access/name_check.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

struct RowTable {
  const char* name;
  const char* declaration;  // CREATE TABLE x(...), as sqlite3_declare_vtab() expects it
  // Computes the rows. kBusy: sqlite3_interrupt() was called.
  Result<SqlRows> (*rows)(sqlite3* handle, const ConnectionNode& node);
  // True if the rows take long, or come from other members. SQLite then reads the table only once in a join,
  // and refuses it in views and triggers.
  bool is_costly = false;
};

// The names that a guest shows even if no host answers.
constexpr const char* kStatusNames[] = {"directory",
                                        "node_id",
                                        "cluster_id",
                                        "state",
                                        "role",
                                        "term",
                                        "leader",
                                        "leader_address",
                                        "listen",
                                        "listening_on",
                                        "join_target",
                                        "timeout_ms",
                                        "boot_counter",
                                        "commit_index",
                                        "applied_index",
                                        "durable_index",
                                        "last_index",
                                        "log_start",
                                        "log_bytes",
                                        "log_bytes_dropped",
                                        "syncs",
                                        "messages_sent",
                                        "transactions",
                                        "transactions_per_sync",
                                        "snapshot_received",
                                        "snapshot_size",
                                        "is_caught_up",
                                        "fault",
                                        "warning",
                                        "clients",
                                        "clients_problem",
                                        "verification_read",
                                        "verification_size",
                                        "wal_frames",
                                        "wal_bytes",
                                        "checkpoint_index",
                                        "checkpoints",
                                        "checkpoint_waits_for",
                                        "apply_waits_for",
                                        "database",
                                        "host_process",
                                        "guests",
                                        "writer",
                                        "encryption",
                                        "key",
                                        "tls_library",
                                        "advertise",
                                        "feature_level",
                                        "archive_index",
                                        "archive_lag_ms",
                                        "archive_base_time",
                                        "archive_problem",
                                        "last_term",
                                        "files",
                                        "failover",
                                        "reads",
                                        "read_lease"};

template <const auto& kCommand>
Result<SqlRows> rows_of(sqlite3*, const ConnectionNode& node) {
  return node.call(kCommand());
}

// Returns the value of `name`, which is added as NULL if it is missing.
SqlValue& status_value(SqlRows& rows, const std::string& name) {
  for (SqlRow& row : rows) {
    if (row.size() > 1 && text_at(row, 0) == name) return row[1];
  }
  return rows.emplace_back(SqlRow{name, nullptr})[1];
}

// Returns what a guest knows by itself.
SqlRows describe_without_host(const ConnectionNode& node, const std::string& fault) {
  SqlRows rows;
  for (const char* name : kStatusNames) status_value(rows, name);
  status_value(rows, "directory") = node.connection->node().directory();
  if (node.is_stopped()) {
    status_value(rows, "state") = state_name(raft::NodeState::kStopped);
    return rows;
  }
  if (const int64_t host = node.watcher()->host_pid(); host != 0) status_value(rows, "host_process") = host;
  status_value(rows, "fault") = fault;
  status_value(rows, "warning") = fault;
  return rows;
}

Result<SqlRows> rows_of_status(sqlite3*, const ConnectionNode& node) {
  HostWatcher* watcher = node.watcher();
  // A host is not waited for if the reason for its silence is known.
  std::string fault;
  const auto has_fault = [&] { return !(fault = watcher->fault()).empty(); };
  Result<SqlRows> rows = node.call(admin::kStatus(), watcher == nullptr ? Cancel() : has_fault);
  if (!rows) rows = describe_without_host(node, fault.empty() ? rows.status().message() : fault);

  SqlValue& process = status_value(*rows, "process");
  if (!node.is_stopped()) process = node.local() != nullptr ? "host" : "guest";
  status_value(*rows, "timeout_ms") = int64_t{node.connection->options().timeout_ms};
  status_value(*rows, "host_changes") =
      static_cast<int64_t>(watcher == nullptr ? 0 : watcher->host_changes());
  return rows;
}

Result<SqlRows> verified_rows(sqlite3* handle, const ConnectionNode& node) {
  InterruptProbe probe(handle);
  return node.call(admin::kVerify(), probe.cancel());
}

constexpr RowTable kTables[] = {
    {"dqlite_cluster",
     "CREATE TABLE dqlite_cluster(id INTEGER, address TEXT, role TEXT, is_leader INTEGER, is_self INTEGER, "
     "match_index INTEGER, last_contact_ms INTEGER, "
     "failure_domain TEXT, weight INTEGER, problem TEXT, key TEXT, url TEXT, version TEXT, "
     "is_replica INTEGER, remove_after_ms INTEGER)",
     rows_of<admin::kCluster>},
    {"dqlite_single",
     "CREATE TABLE dqlite_single(name TEXT, holder INTEGER, address TEXT, is_self INTEGER, since TEXT, epoch INTEGER, "
     "takeover_ms INTEGER, waiting INTEGER, waiting_on TEXT, state TEXT, forward_problem TEXT, "
     "service TEXT, service_problem TEXT, failed_runs INTEGER)",
     rows_of<admin::kLocks>},
    {"dqlite_status", "CREATE TABLE dqlite_status(name TEXT, value)", rows_of_status},
    {"dqlite_verify",
     "CREATE TABLE dqlite_verify(member INTEGER, address TEXT, database TEXT, log_index INTEGER, pages INTEGER, "
     "checksum TEXT, result TEXT, problem TEXT)",
     verified_rows, true},
};

struct Table : ReadOnlyTable {
  Table(sqlite3* connection, void* registered)
      : ReadOnlyTable(connection), definition(*static_cast<const RowTable*>(registered)) {}

  int declare() const {
    if (definition.is_costly) return declare_direct_only(definition.declaration);
    return sqlite3_declare_vtab(handle, definition.declaration);
  }

  // There are few rows and no index, so every query reads all of them.
  int best_index(sqlite3_index_info* info) const {
    info->estimatedCost = definition.is_costly ? 1e12 : 100;
    info->estimatedRows = 30;
    return SQLITE_OK;
  }

  const RowTable& definition;
};

// A cursor whose rows come from the node of the connection.
struct NodeCursor : RowCursor {
  int start_from_node(const auto& compute_rows) {
    auto& table = *static_cast<ReadOnlyTable*>(pVtab);
    vfs::pass_on_log_lines();
    const Result<ConnectionNode> node = node_of_connection(table.handle);
    Result<SqlRows> computed = node ? compute_rows(*node) : node.status();
    if (!computed) {
      const Status& status = computed.status();
      return table.fail(status.code() == Code::kBusy ? SQLITE_INTERRUPT : result_code(status),
                        status.message());
    }
    return start_with(std::move(*computed));
  }
};

struct Cursor : NodeCursor {
  int filter(int, sqlite3_value**) {
    const auto& table = *static_cast<Table*>(pVtab);
    return start_from_node(
        [&](const ConnectionNode& node) { return table.definition.rows(table.handle, node); });
  }
};

// last_index is hidden, so that SELECT * still works if the host is of 0.37.0.
constexpr const char* kDatabasesDeclaration =
    "CREATE TABLE dqlite_databases(name TEXT, size INTEGER, state TEXT, problem TEXT, last_index INTEGER HIDDEN)";
constexpr int kLastIndexColumn = 4;

struct DatabasesTable : ReadOnlyTable {
  DatabasesTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const { return sqlite3_declare_vtab(handle, kDatabasesDeclaration); }

  // Passes on the operand of `last_index > ?`. SQLite still tests each row, so the host may send too many.
  static int best_index(sqlite3_index_info* info) {
    info->estimatedCost = 100;
    info->estimatedRows = 30;
    for (int i = 0; i < info->nConstraint; i++) {
      const auto& constraint = info->aConstraint[i];
      if (constraint.iColumn != kLastIndexColumn || constraint.op != SQLITE_INDEX_CONSTRAINT_GT) continue;
      if (constraint.usable == 0) continue;

      info->aConstraintUsage[i].argvIndex = 1;
      // At half the cost or less, SQLite would answer an OR with several scans, and merge them by row IDs, which are only positions.
      info->estimatedCost = 90;
      break;
    }
    return SQLITE_OK;
  }
};

// Returns an index such that `last_index > operand` implies `last_index > index`, or nothing if the operand is negative or no number.
std::optional<uint64_t> index_bound_of(sqlite3_value* operand) {
  // The comparison converts a text such as '7', too. This converts a copy, because the statement may use the value again.
  sqlite3_value* copy = sqlite3_value_dup(operand);
  if (copy == nullptr) return std::nullopt;

  std::optional<uint64_t> bound;
  const int type = sqlite3_value_numeric_type(copy);
  const bool is_number = type == SQLITE_INTEGER || type == SQLITE_FLOAT;
  if (is_number && sqlite3_value_double(copy) >= 0) bound = static_cast<uint64_t>(sqlite3_value_int64(copy));
  sqlite3_value_free(copy);
  return bound;
}

struct DatabasesCursor : NodeCursor {
  int filter(int count, sqlite3_value** values) {
    const std::optional<uint64_t> after = count == 0 ? std::nullopt : index_bound_of(values[0]);
    return start_from_node([&](const ConnectionNode& node) {
      // SQLite has taken a snapshot for this table, unless the replicated database is an attached one.
      const vfs::Connection& connection = *node.connection;
      if (!connection.has_snapshot())
        vfs::refresh_names(connection.access(), connection.request().read_mode,
                           connection.options().timeout_ms);
      return node.call(admin::kDatabases(after));
    });
  }

  // NULL would tell a poller that nothing ever changes.
  // NOLINTNEXTLINE(bugprone-derived-method-shadowing-base-method): the module calls it on the derived type
  int column(sqlite3_context* context, int number) const {
    if (number != kLastIndexColumn || value_at<int64_t>(row(), kLastIndexColumn) != nullptr)
      return RowCursor::column(context, number);

    return static_cast<ReadOnlyTable*>(pVtab)->fail(
        SQLITE_ERROR,
        "cannot read dqlite_databases.last_index: the process that runs the node has an older version of dqlite; "
        "restart that process (host_process in dqlite_status) with this version");
  }
};

// The table dqlite_health shows the first columns of a MemberReport. Its optional argument names the node that makes the report.
constexpr const char* kHealthDeclaration =
    "CREATE TABLE dqlite_health(id INTEGER, address TEXT, role TEXT, state TEXT, lag INTEGER, version TEXT, "
    "is_self INTEGER, is_ready INTEGER, silent_ms INTEGER, problem TEXT, databases TEXT, node HIDDEN, "
    "is_replica INTEGER, advice TEXT)";
constexpr int kNodeColumn = 11;

constexpr int kNodeTimeoutMs = 2000;
// The node that collects the rows may wait for several members that hang.
constexpr std::chrono::milliseconds kCollectionTimeout{20000};

// `node` is the table's argument: null, a directory or an address.
Result<SqlRows> find_health(sqlite3* handle, const char* node, const Cancel& is_cancelled) {
  if (node == nullptr) {
    DQLITE_TRY_VALUE(const ConnectionNode own, node_of_connection(handle));
    return own.call(admin::kHealth(), is_cancelled);
  }
  if (is_client_connection(handle)) return Status(Code::kRefused, "not authorized");
  return report_rows_of(handle, node, HealthScope::kAllMembers, {kNodeTimeoutMs, is_cancelled});
}

struct HealthTable : ReadOnlyTable {
  HealthTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const { return declare_direct_only(kHealthDeclaration); }

  static int best_index(sqlite3_index_info* info) { return plan_with_argument(info, kNodeColumn); }
};

struct HealthCursor : RowCursor {
  int filter(int count, sqlite3_value** values) {
    auto& table = *static_cast<ReadOnlyTable*>(pVtab);
    vfs::pass_on_log_lines();
    InterruptProbe probe(table.handle);
    const auto* node = count == 0 ? nullptr : reinterpret_cast<const char*>(sqlite3_value_text(values[0]));
    Result<SqlRows> found = find_health(table.handle, node, probe.cancel());
    if (!found)
      return table.fail(probe.is_interrupted() ? SQLITE_INTERRUPT : SQLITE_ERROR, found.status().message());

    for (SqlRow& row : *found) {
      if (std::ssize(row) > kNodeColumn) row.insert(row.begin() + kNodeColumn, SqlValue());
    }
    return start_with(std::move(*found));
  }
};

}  // namespace

Result<SqlRows> report_rows_of(sqlite3* handle, std::string node, HealthScope scope,
                               const CommandCall& call) {
  if (node.starts_with('/')) {
    const std::shared_ptr<vfs::NodeAccess> opened = node_registry().find(node);
    if (opened == nullptr)
      return Status(Code::kRefused, "this process has not opened the node in " + node +
                                        "; open one of its databases, or call dqlite_start() first");
    return call_node(*opened, scope == HealthScope::kLocks ? admin::kLocks() : admin::kHealth(), call);
  }

  const std::chrono::milliseconds timeout(call.timeout_ms);
  DQLITE_TRY_VALUE(const raft::tls::Security security, take_security(handle, node));
  const std::string address = node.substr(0, node.find('/'));  // dqlite_query() takes a database's name there
  DQLITE_TRY_VALUE(RemoteNode remote,
                   RemoteNode::connect(address, security, timeout, call.is_cancelled, PacketSize::kSmall));
  if (scope == HealthScope::kAllMembers) {
    // This request takes no time, so that a node that hangs is noticed early.
    DQLITE_TRY(request_health(remote, HealthScope::kOwnView));
    remote.set_timeout(std::max(timeout, kCollectionTimeout));
  }
  return request_health(remote, scope);
}

SqlRow row_of_arguments(std::span<sqlite3_value*> arguments) {
  SqlRow row;
  for (sqlite3_value* argument : arguments) {
    SqlValue& value = row.emplace_back();
    const int type = sqlite3_value_type(argument);
    if (type == SQLITE_INTEGER) value = int64_t{sqlite3_value_int64(argument)};
    if (type == SQLITE_FLOAT) value = sqlite3_value_double(argument);
    if (type == SQLITE_TEXT) value = reinterpret_cast<const char*>(sqlite3_value_text(argument));
  }
  return row;
}

void return_column(sqlite3_context* context, const SqlRow& row, size_t column) {
  if (const auto* integer = value_at<int64_t>(row, column)) {
    sqlite3_result_int64(context, *integer);
  } else if (const auto* real = value_at<double>(row, column)) {
    sqlite3_result_double(context, *real);
  } else if (const auto* text = value_at<std::string>(row, column)) {
    sqlite3_result_text(context, text->data(), static_cast<int>(text->size()), SQLITE_TRANSIENT);
  }
}

int register_tables(sqlite3* handle) {
  for (const RowTable& table : kTables) {
    const int rc =
        ReadOnlyModule<Table, Cursor>::register_as(handle, table.name, const_cast<RowTable*>(&table));
    if (rc != SQLITE_OK) return rc;
  }

  const int rc = ReadOnlyModule<DatabasesTable, DatabasesCursor>::register_as(handle, "dqlite_databases");
  if (rc != SQLITE_OK) return rc;

  return ReadOnlyModule<HealthTable, HealthCursor>::register_as(handle, "dqlite_health");
}

}  // namespace dqlite::extension
