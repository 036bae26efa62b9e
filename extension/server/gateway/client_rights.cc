#include "extension/server/gateway/client_rights.h"

#include <strings.h>

#include <algorithm>
#include <cstdlib>
#include <span>

#include "codec/base/text/sql_words.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

using raft::tls::Rights;

// Each client has a thread and one connection.
thread_local const sqlite3* client_connection = nullptr;
thread_local Rights rights_of_client = Rights::kReader;

enum class Caller : uint8_t { kAnyone, kWriter, kNode, kNobody };

struct LimitedFunction {
  const char* name;
  Caller least;
};

// Nobody may call those that write files, reach other machines, stop the node, or never return. Nor those that need a connection
// which outlasts its leader. The authorizer also denies every function of dqlite that is missing here.
constexpr LimitedFunction kLimitedFunctions[] = {{"dqlite_version", Caller::kAnyone},
                                                 {"dqlite_leader", Caller::kAnyone},
                                                 {"dqlite_last_error", Caller::kAnyone},
                                                 {"dqlite_position", Caller::kAnyone},
                                                 {"dqlite_wait", Caller::kAnyone},
                                                 {"dqlite_transaction", Caller::kAnyone},
                                                 {"dqlite_outcome", Caller::kAnyone},
                                                 {"dqlite_fail_step", Caller::kAnyone},
                                                 {"dqlite_run_fence", Caller::kAnyone},
                                                 {"dqlite_ctl_foreign_keys", Caller::kAnyone},
                                                 {"dqlite_checkpoint", Caller::kWriter},
                                                 {"dqlite_drop", Caller::kWriter},
                                                 {"dqlite_join", Caller::kNode},
                                                 {"dqlite_found", Caller::kNode},
                                                 {"dqlite_remove", Caller::kNode},
                                                 {"dqlite_role", Caller::kNode},
                                                 {"dqlite_transfer", Caller::kNode},
                                                 {"dqlite_switchover", Caller::kNode},
                                                 {"dqlite_forget", Caller::kNode},
                                                 {"dqlite_backup", Caller::kNobody},
                                                 {"dqlite_backup_all", Caller::kNobody},
                                                 {"dqlite_recover", Caller::kNobody},
                                                 {"dqlite_stop", Caller::kNobody},
                                                 {"dqlite_serve", Caller::kNobody},
                                                 {"dqlite_exec", Caller::kNobody},
                                                 {"dqlite_key", Caller::kNobody},
                                                 {"dqlite_client_key", Caller::kNobody},
                                                 {"load_extension", Caller::kNobody},
                                                 {"dqlite_start", Caller::kNobody},
                                                 {"dqlite_restore", Caller::kNobody},
                                                 {"dqlite_archive_now", Caller::kNobody},
                                                 {"dqlite_progress", Caller::kNobody},
                                                 {"dqlite_archive_base", Caller::kNobody},
                                                 {"dqlite_archive_choose", Caller::kNobody},
                                                 {"dqlite_archive_check", Caller::kNobody},
                                                 {"dqlite_archive_prune", Caller::kNobody},
                                                 {"dqlite_lock", Caller::kNobody},
                                                 {"dqlite_unlock", Caller::kNobody},
                                                 {"dqlite_replace", Caller::kNobody},
                                                 {"dqlite_fail_commit", Caller::kNobody}};
constexpr int kMostLimitedArguments = 5;
constexpr const char* kDeniedTables[] = {"dqlite_query", "dqlite_archive", "dqlite_history"};

// Pragmas that change settings of the whole process.
constexpr const char* kDeniedPragmas[] = {"temp_store_directory", "data_store_directory", "soft_heap_limit",
                                          "hard_heap_limit"};

bool is_named(const char* given, const char* name) {
  return given != nullptr && ::strcasecmp(given, name) == 0;
}

bool is_among(const char* given, std::span<const char* const> names) {
  return std::ranges::any_of(names, [given](const char* each) { return is_named(given, each); });
}

bool is_of_dqlite(const char* name) {
  constexpr std::string_view kPrefix = "dqlite_";
  return name != nullptr && ::strncasecmp(name, kPrefix.data(), kPrefix.size()) == 0;
}

bool may_call(const LimitedFunction& function, Rights rights) {
  if (function.least == Caller::kAnyone) return true;
  if (function.least == Caller::kWriter) return rights != Rights::kReader;
  return function.least == Caller::kNode && rights == Rights::kNode;
}

int judge_function(const char* name, Rights rights) {
  for (const LimitedFunction& function : kLimitedFunctions) {
    if (is_named(name, function.name)) return may_call(function, rights) ? SQLITE_OK : SQLITE_DENY;
  }
  return is_of_dqlite(name) ? SQLITE_DENY : SQLITE_OK;
}

int judge_pragma(ClientRights& client, const char* name, const char* value) {
  if (is_named(name, "busy_timeout") && value != nullptr) {
    client.busy_timeout_ms = std::atoi(value);  // as SQLite, which also sets it while it compiles
    return SQLITE_IGNORE;
  }
  // EXCLUSIVE would take a lock of the cluster. For a value that it does not know, SQLite only returns the present mode, whereas
  // SQLITE_IGNORE would return no row. The string is SQLite's own copy, which the VFS gets next.
  if (is_named(name, "locking_mode") && value != nullptr && *value != '\0') *const_cast<char*>(value) = '?';

  // SQLite allows this one on a read-only connection.
  if (client.rights == Rights::kReader && is_named(name, "wal_checkpoint")) return SQLITE_DENY;
  return is_of_dqlite(name) || is_among(name, kDeniedPragmas) ? SQLITE_DENY : SQLITE_OK;
}

int judge_action(void* rights, int action, const char* first, const char* second, const char*, const char*) {
  ClientRights& client = *static_cast<ClientRights*>(rights);
  switch (action) {
    case SQLITE_ATTACH:
      // VACUUM attaches a file without a name.
      return first != nullptr && *first == '\0' ? SQLITE_OK : SQLITE_DENY;
    case SQLITE_PRAGMA:
      return judge_pragma(client, first, second);
    case SQLITE_FUNCTION:
      return judge_function(second, client.rights);
    case SQLITE_READ:
      return is_among(first, kDeniedTables) ? SQLITE_DENY : SQLITE_OK;
    default:
      return SQLITE_OK;
  }
}

void refuse_call(sqlite3_context* context, int, sqlite3_value**) {
  sqlite3_result_error(context, "not authorized", -1);
  sqlite3_result_error_code(context, SQLITE_AUTH);
}

int disable_function(sqlite3* handle, const char* name) {
  int rc = SQLITE_OK;
  for (int count = -1; count <= kMostLimitedArguments && rc == SQLITE_OK; count++) {
    rc = sqlite3_create_function_v2(handle, name, count, SQLITE_UTF8, nullptr, refuse_call, nullptr, nullptr,
                                    nullptr);
  }
  return rc;
}

void switch_foreign_keys(sqlite3_context* context, int, sqlite3_value** values) {
  sqlite3* handle = sqlite3_context_db_handle(context);
  sqlite3_db_config(handle, SQLITE_DBCONFIG_ENABLE_FKEY, sqlite3_value_int(values[0]), nullptr);

  int has_violations = 0;
  int highest = 0;
  sqlite3_db_status(handle, SQLITE_DBSTATUS_DEFERRED_FKS, &has_violations, &highest, 0);
  sqlite3_result_int(context, has_violations);
}

void set_client_fence(sqlite3_context* context, int, sqlite3_value** values) {
  vfs::Connection* connection = vfs::connection_of(sqlite3_context_db_handle(context), "main");
  if (connection == nullptr) return refuse_call(context, 0, nullptr);

  connection->set_fence({static_cast<uint64_t>(sqlite3_value_int64(values[0])),
                         static_cast<uint64_t>(sqlite3_value_int64(values[1]))});
}

}  // namespace

// The authorizer is not enough: SQLite does not ask it about the DEFAULT of a temporary table, nor about a table
// that is read only through USING.
int limit_rights(sqlite3* handle, ClientRights& client) {
  client_connection = handle;
  rights_of_client = client.rights;
  sqlite3_set_authorizer(handle, judge_action, &client);
  for (const LimitedFunction& function : kLimitedFunctions) {
    if (may_call(function, client.rights)) continue;
    if (int rc = disable_function(handle, function.name); rc != SQLITE_OK) return rc;
  }
  return SQLITE_OK;
}

bool is_client_connection(const sqlite3* handle) {
  return handle == client_connection;
}

bool has_client_key(const sqlite3* handle) {
  return is_client_connection(handle) && rights_of_client != Rights::kNode;
}

SchemaPragmaScope::SchemaPragmaScope(sqlite3* handle, const ClientRights& client, std::string_view sql) {
  if (client.rights != Rights::kNode) return;

  base::SqlWords words(sql);
  words.skip_empty_statements();
  if (!words.accept("pragma") || words.next_name() != "writable_schema") return;

  handle_ = handle;
  sqlite3_db_config(handle_, SQLITE_DBCONFIG_DEFENSIVE, 0, nullptr);
}

// The pragma takes effect when it is compiled.
SchemaPragmaScope::~SchemaPragmaScope() {
  if (handle_ == nullptr) return;

  int is_writable = 0;
  sqlite3_db_config(handle_, SQLITE_DBCONFIG_WRITABLE_SCHEMA, -1, &is_writable);
  if (is_writable == 0) sqlite3_db_config(handle_, SQLITE_DBCONFIG_DEFENSIVE, 1, nullptr);
}

int register_fence_function(sqlite3* handle) {
  return sqlite3_create_function_v2(handle, "dqlite_run_fence", 2, SQLITE_UTF8 | SQLITE_DIRECTONLY, nullptr,
                                    set_client_fence, nullptr, nullptr, nullptr);
}

int register_foreign_key_switch(sqlite3* handle) {
  return sqlite3_create_function_v2(handle, "dqlite_ctl_foreign_keys", 1, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                    nullptr, switch_foreign_keys, nullptr, nullptr, nullptr);
}

}  // namespace dqlite::extension
