#include "extension/sql/health_table.h"

#include "extension/admin/health_rows.h"
#include "extension/gateway/client_rights.h"
#include "extension/gateway/failure.h"
#include "extension/process/node_registry.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/key_functions.h"
#include "extension/sql/read_only_table.h"
#include "extension/sql/row_cursor.h"

namespace dqlite::extension {
namespace {

constexpr const char* kHealthDeclaration =
    "CREATE TABLE dqlite_health(id INTEGER, address TEXT, role TEXT, state TEXT, lag INTEGER, version TEXT, "
    "is_self INTEGER, is_ready INTEGER, silent_ms INTEGER, problem TEXT, databases TEXT, node HIDDEN)";
constexpr int kNodeColumn = 11;

constexpr std::chrono::milliseconds kNodeTimeout{2000};
// The node that collects the rows may wait for several members that hang.
constexpr std::chrono::seconds kCollectionTimeout{20};

Result<SqlRows> health_at_address(sqlite3* handle, std::string address, const Pause& pause) {
  DQLITE_TRY_VALUE(const raft::tls::Security security, take_security(handle, address));
  address = address.substr(0, address.find('/'));  // dqlite_query() takes a database's name there
  DQLITE_TRY_VALUE(RemoteNode node, RemoteNode::connect(address, security, kNodeTimeout, pause));
  // The first request takes no time, so that a node that hangs is noticed early.
  Result<SqlRows> rows = request_health(node, HealthScope::kOwnView);
  node.set_timeout(kCollectionTimeout);
  if (rows) rows = request_health(node, HealthScope::kAllMembers);
  if (node.failure_code() != kUnknownRequest) return rows;
  return Status(Code::kRefused,
                "dqlite_health is not supported by " + address +
                    ": it runs a version before 0.3.0; upgrade it, or ask a member that is upgraded");
}

Result<SqlRows> health_in_directory(const std::string& directory, const CommandCall& call) {
  const std::shared_ptr<vfs::NodeAccess> node = node_registry().find(directory);
  if (node != nullptr) return run_command_on(*node, kHealthCommand, call);
  return Status(Code::kRefused, "this process has not opened the node in " + directory +
                                    "; open one of its databases, or call dqlite_start() first");
}

// `node` is the table's argument: null, a directory or an address.
Result<SqlRows> find_health(sqlite3* handle, const char* node, InterruptProbe& probe) {
  const CommandCall call{.timeout_ms = static_cast<int>(kNodeTimeout.count()),
                         .is_cancelled = [&probe] { return probe.is_interrupted(); }};
  if (node == nullptr) {
    const Result<ConnectionNode> own = node_of_connection(handle);
    return own ? own->run(kHealthCommand, call) : own.status();
  }
  if (is_client_connection(handle)) return Status(Code::kRefused, "not authorized");
  if (*node == '/') return health_in_directory(node, call);
  return health_at_address(handle, node,
                           [&call] { return call.is_cancelled() ? interrupted() : Status::ok(); });
}

struct HealthTable : ReadOnlyTable {
  HealthTable(sqlite3* connection, void*) : ReadOnlyTable(connection) {}

  int declare() const {
    if (int rc = sqlite3_declare_vtab(handle, kHealthDeclaration); rc != SQLITE_OK) return rc;
    return sqlite3_vtab_config(handle, SQLITE_VTAB_DIRECTONLY);
  }

  static int best_index(sqlite3_index_info* info) { return plan_with_argument(info, kNodeColumn); }
};

struct HealthCursor : RowCursor {
  int filter(int count, sqlite3_value** values) {
    auto& table = *static_cast<HealthTable*>(pVtab);
    vfs::pass_on_log_lines();
    InterruptProbe probe(table.handle);
    const auto* node = count == 0 ? nullptr : reinterpret_cast<const char*>(sqlite3_value_text(values[0]));
    Result<SqlRows> found = find_health(table.handle, node, probe);
    if (found) return start_with(std::move(*found));
    return table.fail(probe.is_interrupted() ? SQLITE_INTERRUPT : SQLITE_ERROR, found.status().message());
  }
};

}  // namespace

int register_health_table(sqlite3* handle) {
  static const sqlite3_module module = ReadOnlyModule<HealthTable, HealthCursor>::make();
  return sqlite3_create_module_v2(handle, "dqlite_health", &module, nullptr, nullptr);
}

}  // namespace dqlite::extension
