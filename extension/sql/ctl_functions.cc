#include "extension/sql/ctl_functions.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <exception>
#include <memory>
#include <string>

#include "codec/base/io/node_names.h"
#include "extension/client/port_probe.h"
#include "extension/server/admin/health_rows.h"
#include "extension/server/admin/import_commands.h"
#include "extension/server/admin/leader_commands.h"
#include "extension/server/admin/lock_commands.h"
#include "extension/server/admin/node_commands.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/server/sharing/generation_file.h"
#include "extension/sql/backup_function.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/import_functions.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/key_functions.h"
#include "extension/sql/restore_file.h"
#include "extension/sql/script_table.h"
#include "extension/sql/tables.h"
#include "raft/log/directory_lock.h"
#include "raft/tls/keyring.h"
#include "vfs/os/posix_file.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/sqlite_vfs.h"
#include "vfs/sqlite/stock_recovery.h"

namespace dqlite::extension {
namespace {

const bool kIsCtlProcess = ::secure_getenv(kCtlVariable) != nullptr;

Result<SqlRows> is_node_running(sqlite3*, const SqlRow& arguments) {
  const std::string node_directory = base::node_directory_in(text_at(arguments, 0));
  // The lock is tested last, so that a guest that takes over meanwhile is not missed.
  const bool runs = has_guests(node_directory, Rank::kUnable) || raft::DirectoryLock::holder(node_directory);
  return one_value(int64_t{runs ? 1 : 0});
}

Result<SqlRows> owner_of_port(sqlite3* handle, const SqlRow& arguments) {
  InterruptProbe probe(handle);
  const auto* timeout_ms = value_at<int64_t>(arguments, 1);
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms == nullptr ? 0 : *timeout_ms);
  return one_value(static_cast<int64_t>(
      probe_port(text_at(arguments, 0), deadline, [&probe] { return probe.is_interrupted(); })));
}

Result<SqlRows> call_in_directory(sqlite3* handle, const SqlRow& arguments) {
  InterruptProbe probe(handle);
  for (const AdminCommand* command :
       {&kFoundCommand, &kRecoverCommand, &kTransferCommand, &kRemoveCommand, &kRoleCommand,
        &kCheckpointCommand, &kDropCommand, &kIsLostCommand, &kDropLostCommand, &kUnreplicatedCommand,
        &kSwitchoverCommand, &kForgetCommand, &kCatchUpCommand, &kArchiveProbeCommand}) {
    if (text_at(arguments, 2) != command->name) continue;
    DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(text_at(arguments, 0)));
    const auto* timeout_ms = value_at<int64_t>(arguments, 1);
    return run_command_on(
        *opened.node, *command,
        {.arguments = SqlRow(arguments.begin() + 3, arguments.end()),
         .timeout_ms = timeout_ms == nullptr ? opened.timeout_ms : static_cast<int>(*timeout_ms),
         .is_cancelled = [&probe] { return probe.is_interrupted(); }});
  }
  return Status(Code::kInvalid, "no such function: " + text_at(arguments, 2));
}

// `node` is a directory or an address.
Result<SqlRows> lock_rows_of(sqlite3* handle, std::string node, const CommandCall& call) {
  if (node.starts_with('/')) {
    DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(node));
    return run_command_on(*opened.node, kLocksCommand, call);
  }

  DQLITE_TRY_VALUE(const raft::tls::Security security, take_security(handle, node));
  DQLITE_TRY_VALUE(RemoteNode remote,
                   RemoteNode::connect(node, security, std::chrono::milliseconds(call.timeout_ms),
                                       call.is_cancelled, PacketSize::kSmall));
  return request_health(remote, HealthScope::kLocks);
}

Result<SqlRows> locks_of_node(sqlite3* handle, const SqlRow& arguments) {
  InterruptProbe probe(handle);
  const auto* timeout_ms = value_at<int64_t>(arguments, 1);
  const CommandCall call{.timeout_ms = timeout_ms == nullptr ? 0 : static_cast<int>(*timeout_ms),
                         .is_cancelled = [&probe] { return probe.is_interrupted(); }};
  DQLITE_TRY_VALUE(const SqlRows rows, lock_rows_of(handle, text_at(arguments, 0), call));
  return one_value(lock_rows_json(rows));
}

Result<SqlRows> client_key_in_directory(sqlite3*, const SqlRow& arguments) {
  DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(text_at(arguments, 0)));
  DQLITE_TRY_VALUE(const SqlRows security,
                   run_command_on(*opened.node, kSecurityCommand, {.timeout_ms = opened.timeout_ms}));
  if (security.empty()) {
    return Status(Code::kRefused,
                  "cannot create a client key: this node does not use TLS, so its clients need no key; "
                  "to enable TLS, start the node with --tls");
  }
  DQLITE_TRY_VALUE(
      const std::shared_ptr<raft::tls::Keyring> keyring,
      raft::tls::Keyring::open(text_at(security.front(), 0), raft::tls::Credentials::Use::kClient));
  const auto rights =
      text_at(arguments, 3) == "read" ? raft::tls::Rights::kReader : raft::tls::Rights::kClient;
  DQLITE_TRY(keyring->current()->write_client_key(text_at(arguments, 1), text_at(arguments, 2), rights));
  return one_value(keyring->current()->fingerprint());
}

Result<SqlRows> back_up_for_ctl(sqlite3* handle, const SqlRow& arguments) {
  DQLITE_TRY_VALUE(const bool allows_stale, read_stale_argument(arguments, 3));
  const auto* descriptor = value_at<int64_t>(arguments, 2);
  const int copy =
      ::fcntl(descriptor == nullptr ? -1 : static_cast<int>(*descriptor), F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
  if (copy < 0) return vfs::failed_call("dup", "the temporary file", errno);
  constexpr bool kMayBeUnlinked = true;
  const BackupTarget target{text_at(arguments, 0),
                            std::make_shared<vfs::PosixFile>("the temporary file", copy, kMayBeUnlinked),
                            allows_stale};

  InterruptProbe probe(handle);
  const std::string database = text_at(arguments, 1);
  const auto write = is_remote_database(database) ? back_up_remote : back_up;
  DQLITE_TRY(write(handle, target, database, [&probe] { return probe.is_interrupted(); }));
  return SqlRows();
}

Result<SqlRows> check_newest_for_ctl(sqlite3* handle, const SqlRow&) {
  DQLITE_TRY_VALUE(const ConnectionNode node, node_of_connection(handle));
  InterruptProbe probe(handle);
  DQLITE_TRY(check_newest(node, [&probe] { return probe.is_interrupted(); }));
  return SqlRows();
}

Result<SqlRows> check_for_ctl(sqlite3* handle, const SqlRow&) {
  DQLITE_TRY(vfs::check_pages(handle));
  return SqlRows();
}

Result<SqlRows> warning_for_ctl(sqlite3* handle, const SqlRow&) {
  return one_value(vfs::last_warning(handle));
}

Result<SqlRows> restore_for_ctl(sqlite3* handle, const SqlRow& arguments) {
  DQLITE_TRY(restore_file(handle, text_at(arguments, 0), text_at(arguments, 1)));
  return SqlRows();
}

// dqlite-ctl serves clients while it runs a node for `recover`.
template <Result<SqlRows> (*body)(sqlite3*, const SqlRow&)>
void ctl_function(sqlite3_context* context, int count, sqlite3_value** values) {
  sqlite3* handle = sqlite3_context_db_handle(context);
  if (is_client_connection(handle)) return sqlite3_result_error(context, "not authorized", -1);
  try {
    SqlRow arguments;
    for (int i = 0; i < count; i++) {
      SqlValue& value = arguments.emplace_back();
      const int type = sqlite3_value_type(values[i]);
      if (type == SQLITE_INTEGER) value = int64_t{sqlite3_value_int64(values[i])};
      if (type == SQLITE_TEXT) value = reinterpret_cast<const char*>(sqlite3_value_text(values[i]));
    }
    const Result<SqlRows> rows = body(handle, arguments);
    if (!rows) sqlite3_result_error(context, rows.status().message().c_str(), -1);
    if (rows && !rows->empty()) return_column(context, rows->front(), 0);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);
  }
}

}  // namespace

int register_ctl_functions(sqlite3* handle) {
  if (!kIsCtlProcess) return SQLITE_OK;
  int rc = register_script_table(handle);
  if (rc == SQLITE_OK) rc = register_ctl_health_table(handle);
  if (rc == SQLITE_OK) rc = register_foreign_key_switch(handle);
  const auto add = [&](const char* name, void (*function)(sqlite3_context*, int, sqlite3_value**)) {
    if (rc != SQLITE_OK) return;
    rc = sqlite3_create_function_v2(handle, name, -1, SQLITE_UTF8 | SQLITE_DIRECTONLY, nullptr, function,
                                    nullptr, nullptr, nullptr);
  };
  add("dqlite_ctl_is_running", ctl_function<is_node_running>);
  add("dqlite_ctl_probe", ctl_function<owner_of_port>);
  add("dqlite_ctl_call", ctl_function<call_in_directory>);
  add("dqlite_ctl_locks", ctl_function<locks_of_node>);
  add("dqlite_ctl_import", ctl_function<import_for_ctl>);
  add("dqlite_ctl_backup", ctl_function<back_up_for_ctl>);
  add("dqlite_ctl_newest", ctl_function<check_newest_for_ctl>);
  add("dqlite_ctl_check", ctl_function<check_for_ctl>);
  add("dqlite_ctl_warning", ctl_function<warning_for_ctl>);
  add("dqlite_ctl_restore", ctl_function<restore_for_ctl>);
  add("dqlite_ctl_client_key", ctl_function<client_key_in_directory>);
  return rc;
}

}  // namespace dqlite::extension
