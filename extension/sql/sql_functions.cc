#include "extension/sql/sql_functions.h"

#include <poll.h>

#include <new>
#include <string>

#include "codec/base/clock.h"
#include "extension/admin/node_commands.h"
#include "extension/gateway/failure.h"
#include "extension/process/exit_handler.h"
#include "extension/process/host_watcher.h"
#include "extension/process/node_registry.h"
#include "extension/sql/backup_function.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/ending_signals.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/key_functions.h"
#include "extension/sql/position_functions.h"
#include "extension/sql/remote_backup.h"
#include "extension/sql/start_function.h"
#include "extension/sql/tables.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

// How soon dqlite_serve() notices an interrupt.
constexpr int kServeStepMs = 100;

struct Arguments {
  sqlite3_value** values = nullptr;
  int count = 0;

  [[nodiscard]] int type(int i) const { return sqlite3_value_type(values[i]); }
  [[nodiscard]] std::string text(int i) const {
    return reinterpret_cast<const char*>(sqlite3_value_text(values[i]));
  }
};

void return_text(sqlite3_context* context, const std::string& text) {
  sqlite3_result_text(context, text.data(), static_cast<int>(text.size()), SQLITE_TRANSIENT);
}

// Implements one SQL function: acts on the node, and sets the function's value in `context`.
using Action = Status (*)(sqlite3_context* context, ConnectionNode& node, Arguments arguments);

void fail(sqlite3_context* context, const Status& status) {
  int code = result_code(status);
  vfs::report_error(sqlite3_context_db_handle(context), code, status.message());
  sqlite3_result_error(context, status.message().c_str(), -1);
  sqlite3_result_error_code(context, code);
}

template <Action action>
void with_node(sqlite3_context* context, int count, sqlite3_value** values) {
  try {
    vfs::pass_on_log_lines();
    Result<ConnectionNode> node = node_of_connection(sqlite3_context_db_handle(context));
    Status status = node ? action(context, *node, {values, count}) : node.status();
    if (!status) fail(context, status);
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  }
}

// A blob counts as NULL, since no routine takes one.
SqlRow row_of_arguments(Arguments arguments) {
  SqlRow row(static_cast<size_t>(arguments.count));
  for (int i = 0; i < arguments.count; i++) {
    SqlValue& value = row[static_cast<size_t>(i)];
    if (arguments.type(i) == SQLITE_INTEGER) value = int64_t{sqlite3_value_int64(arguments.values[i])};
    if (arguments.type(i) == SQLITE_FLOAT) value = sqlite3_value_double(arguments.values[i]);
    if (arguments.type(i) == SQLITE_TEXT) value = arguments.text(i);
  }
  return row;
}

Status return_first_value(sqlite3_context* context, const Result<SqlRows>& rows) {
  if (rows && !rows->empty()) return_column(context, rows->front(), 0);
  return rows.status();
}

template <const AdminCommand& command>
Status run_command(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  return return_first_value(context, node.run(command, {row_of_arguments(arguments)}));
}

Status leader(sqlite3_context* context, ConnectionNode& node, Arguments) {
  return node.is_stopped() ? Status::ok() : return_first_value(context, node.run(kLeaderCommand));
}

// The busy handler lets other threads of an interpreter run, one of which may be the reader in the way.
Status checkpoint(sqlite3_context* context, ConnectionNode& node, Arguments) {
  const auto busy_handler = [&node] { return node.connection->ask_busy_handler(); };
  return return_first_value(context, node.run(kCheckpointCommand, {.busy_handler = busy_handler}));
}

Status return_interrupt(sqlite3_context* context) {
  sqlite3_result_error(context, "interrupted", -1);
  sqlite3_result_error_code(context, SQLITE_INTERRUPT);
  return Status::ok();
}

// Runs a function of position_functions.h. A blob is passed as a number, since NULL is no mistake there.
template <Result<SqlRows> (*function)(const ConnectionNode&, const CommandCall&)>
Status interruptible(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  InterruptProbe probe(sqlite3_context_db_handle(context));
  const bool is_blob = arguments.count != 0 && arguments.type(0) == SQLITE_BLOB;
  const Result<SqlRows> rows =
      function(node, {.arguments = is_blob ? SqlRow{int64_t{0}} : row_of_arguments(arguments),
                      .is_cancelled = [&probe] { return probe.is_interrupted(); }});
  return !rows && probe.is_interrupted() ? return_interrupt(context) : return_first_value(context, rows);
}

Status return_backup(sqlite3_context* context, const Result<BackupOutcome>& outcome) {
  if (!outcome) return outcome.status();
  if (outcome->was_interrupted) return return_interrupt(context);
  sqlite3_result_int64(context, static_cast<sqlite3_int64>(outcome->value));
  return Status::ok();
}

Status backup(sqlite3_context* context, ConnectionNode&, Arguments arguments) {
  if (arguments.type(0) != SQLITE_TEXT || (arguments.count > 1 && arguments.type(1) != SQLITE_TEXT)) {
    return {
        Code::kInvalid,
        "dqlite_backup takes the path of a file that is not there yet and, if it is not main, the name of the "
        "database, as in dqlite_backup('/backup/app.db', 'main')"};
  }
  const std::string schema = arguments.count > 1 ? arguments.text(1) : "main";
  return return_backup(context, back_up(sqlite3_context_db_handle(context), arguments.text(0), schema));
}

// Handles both kinds of a second argument: a schema of this connection, or the address of a database in
// another process, for which this process needs no node.
void backup_of_any(sqlite3_context* context, int count, sqlite3_value** values) {
  const Arguments arguments{values, count};
  if (arguments.type(0) != SQLITE_TEXT || arguments.type(1) != SQLITE_TEXT) {
    return with_node<backup>(context, count, values);
  }
  try {
    sqlite3* handle = sqlite3_context_db_handle(context);
    const std::string database = arguments.text(1);
    const bool is_schema = sqlite3_db_filename(handle, database.c_str()) != nullptr;
    if (is_schema || !is_remote_database(database)) return with_node<backup>(context, count, values);
    vfs::pass_on_log_lines();
    Status status = return_backup(context, back_up_remote(handle, arguments.text(0), database));
    if (!status) fail(context, status);
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  }
}

// Needs no node: the key is made before the first one.
void cluster_key(sqlite3_context* context, int count, sqlite3_value** values) {
  try {
    const Result<std::string> fingerprint = make_cluster_key(row_of_arguments({values, count}));
    fingerprint ? return_text(context, *fingerprint) : fail(context, fingerprint.status());
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  }
}

Status client_key(sqlite3_context* context, ConnectionNode& node, Arguments arguments) {
  const Result<std::string> fingerprint = make_client_key(node, row_of_arguments(arguments));
  if (fingerprint) return_text(context, *fingerprint);
  return fingerprint.status();
}

void start(sqlite3_context* context, int count, sqlite3_value** values) {
  try {
    if (const Status started = start_node(row_of_arguments({values, count})); !started)
      fail(context, started);
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);  // the system has refused a thread
  }
}

Status stop(sqlite3_context*, ConnectionNode& node, Arguments) {
  node_registry().stop(node.connection->node(), Clock::now() + kExitTime);
  return Status::ok();
}

// Makes a guest the first to take over, as long as the object lives.
class Serving {
 public:
  explicit Serving(HostWatcher* watcher) : watcher_(watcher) {
    if (watcher_ != nullptr) watcher_->set_serving(true);
  }
  ~Serving() {
    if (watcher_ != nullptr) watcher_->set_serving(false);
  }
  Serving(const Serving&) = delete;
  Serving& operator=(const Serving&) = delete;

 private:
  HostWatcher* watcher_;
};

Status serve_node(sqlite3_context* context, ConnectionNode& node, Arguments) {
  sqlite3* handle = sqlite3_context_db_handle(context);
  if (sqlite3_txn_state(handle, nullptr) != SQLITE_TXN_NONE) {
    return {Code::kRefused,
            "dqlite_serve would keep this connection's transaction open, and others waiting for it: end the "
            "transaction, and call SELECT dqlite_serve() by itself"};
  }
  InterruptProbe probe(handle);
  const Serving serving(node.watcher());
  const EndingSignals signals;
  while (!signals.has_arrived() && !node.is_stopped() && !probe.is_interrupted()) {
    ::poll(nullptr, 0, kServeStepMs);  // a signal to this thread ends the wait
    vfs::pass_on_log_lines();
  }
  return signals.has_arrived() || node.is_stopped() ? Status::ok() : return_interrupt(context);
}

void version(sqlite3_context* context, int, sqlite3_value**) {
  sqlite3_result_text(context, DQLITE_VERSION, -1, SQLITE_STATIC);
}

void last_error(sqlite3_context* context, int, sqlite3_value**) {
  try {
    vfs::pass_on_log_lines();
    std::string message = vfs::last_error(sqlite3_context_db_handle(context));
    if (!message.empty()) return_text(context, message);
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  }
}

// Called when the connection closes: the next one at the same address must not find its errors.
void forget_connection(void* handle) {
  vfs::forget_errors(static_cast<sqlite3*>(handle));
}

struct Function {
  const char* name;
  int argument_count;
  int flags;
  void (*call)(sqlite3_context*, int, sqlite3_value**);
};

constexpr Function kFunctions[] = {
    {"dqlite_version", 0, SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS, version},
    {"dqlite_join", 1, SQLITE_DIRECTONLY, with_node<run_command<kJoinCommand>>},
    {"dqlite_found", 0, SQLITE_DIRECTONLY, with_node<run_command<kFoundCommand>>},
    {"dqlite_leader", 0, 0, with_node<leader>},
    {"dqlite_checkpoint", 0, SQLITE_DIRECTONLY, with_node<checkpoint>},
    {"dqlite_backup", 1, SQLITE_DIRECTONLY, with_node<backup>},
    {"dqlite_backup", 2, SQLITE_DIRECTONLY, backup_of_any},
    {"dqlite_transfer", 0, SQLITE_DIRECTONLY, with_node<run_command<kTransferCommand>>},
    {"dqlite_transfer", 1, SQLITE_DIRECTONLY, with_node<run_command<kTransferCommand>>},
    {"dqlite_remove", 1, SQLITE_DIRECTONLY, with_node<run_command<kRemoveCommand>>},
    {"dqlite_role", 2, SQLITE_DIRECTONLY, with_node<run_command<kRoleCommand>>},
    {"dqlite_recover", 0, SQLITE_DIRECTONLY, with_node<run_command<kRecoverCommand>>},
    {"dqlite_recover", 1, SQLITE_DIRECTONLY, with_node<run_command<kRecoverCommand>>},
    {"dqlite_key", 1, SQLITE_DIRECTONLY, cluster_key},
    {"dqlite_client_key", 2, SQLITE_DIRECTONLY, with_node<client_key>},
    {"dqlite_client_key", 3, SQLITE_DIRECTONLY, with_node<client_key>},
    {"dqlite_position", 0, SQLITE_DIRECTONLY, with_node<interruptible<position_of_connection>>},
    {"dqlite_wait", 1, SQLITE_DIRECTONLY, with_node<interruptible<wait_for_position>>},
    {"dqlite_transaction", 0, SQLITE_DIRECTONLY, with_node<interruptible<name_of_transaction>>},
    {"dqlite_outcome", 1, SQLITE_DIRECTONLY, with_node<interruptible<outcome_of_transaction>>},
    {"dqlite_start", 1, SQLITE_DIRECTONLY, start},
    {"dqlite_start", 2, SQLITE_DIRECTONLY, start},
    {"dqlite_serve", 0, SQLITE_DIRECTONLY, with_node<serve_node>},
    {"dqlite_stop", 0, SQLITE_DIRECTONLY, with_node<stop>},
};

}  // namespace

int register_functions(sqlite3* handle) {
  for (const Function& function : kFunctions) {
    int rc = sqlite3_create_function_v2(handle, function.name, function.argument_count,
                                        SQLITE_UTF8 | function.flags, nullptr, function.call, nullptr,
                                        nullptr, nullptr);
    if (rc != SQLITE_OK) return rc;
  }
  return sqlite3_create_function_v2(handle, "dqlite_last_error", 0, SQLITE_UTF8, handle, last_error, nullptr,
                                    nullptr, forget_connection);
}

}  // namespace dqlite::extension
