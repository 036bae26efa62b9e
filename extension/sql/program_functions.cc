#include "extension/sql/program_functions.h"

#include <fcntl.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <exception>
#include <memory>
#include <string>

#include "codec/base/io/node_names.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/server/process/node_registry.h"
#include "extension/server/sharing/generation_file.h"
#include "extension/sql/backup_function.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/import_functions.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/replace_function.h"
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
const bool kIsClaimingProcess = ::secure_getenv(kClaimVariable) != nullptr;

using library::Packed;
using ProgramFunction = admin::Handler<sqlite3*>;

// --- dqlite-ctl ---

bool is_node_running(sqlite3*, const std::string& directory) {
  const std::string node_directory = base::node_directory_in(directory);
  // The lock is tested last, so that a guest that takes over meanwhile is not missed.
  return has_guests(node_directory, Rank::kUnable) || raft::DirectoryLock::holder(node_directory);
}

PortOwner owner_of_port(sqlite3* handle, const std::string& address, int timeout_ms) {
  InterruptProbe probe(handle);
  return probe_port(address, Clock::now() + std::chrono::milliseconds(timeout_ms), probe.cancel());
}

Result<Packed<SqlRows>> call_in_directory(sqlite3* handle, const std::string& directory,
                                          std::optional<int> timeout_ms, const std::string& name,
                                          const SqlRow& arguments) {
  InterruptProbe probe(handle);
  const AdminHandler* handler = AdminHandler::find(name);
  if (handler == nullptr) return Status(Code::kInvalid, "no such function: " + name);

  DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(directory));
  const CommandCall call{timeout_ms.value_or(opened.timeout_ms), probe.cancel()};
  DQLITE_TRY_VALUE(SqlRows rows, run_command_on(*opened.node, {handler->command, arguments}, call));
  return Packed{std::move(rows)};
}

library::ReportRows report_of_node(sqlite3* handle, const std::string& node, int timeout_ms,
                                   HealthScope scope) {
  InterruptProbe probe(handle);
  const Result<SqlRows> rows = report_rows_of(handle, node, scope, {timeout_ms, probe.cancel()});
  return {rows.status(), rows ? *rows : SqlRows()};
}

Result<Packed<admin::Imported>> import_in_directory(sqlite3* handle, const std::string& directory,
                                                    admin::ImportScope scope, const std::string& file) {
  InterruptProbe probe(handle);
  DQLITE_TRY_VALUE(admin::Imported imported, import_for_ctl(directory, scope, file, probe.cancel()));
  return Packed{std::move(imported)};
}

Result<std::string> client_key_in_directory(sqlite3*, const std::string& directory, const std::string& path,
                                            const std::string& name, bool is_read_only) {
  DQLITE_TRY_VALUE(const vfs::OpenedNode opened, vfs::open_node(directory));
  DQLITE_TRY_VALUE(const auto security, call_node(*opened.node, admin::kSecurity(), {opened.timeout_ms}));
  if (!security) {
    return Status(Code::kRefused,
                  "cannot create a client key: this node does not use TLS, so its clients need no key; "
                  "to enable TLS, start the node with --tls");
  }
  DQLITE_TRY_VALUE(const std::shared_ptr<raft::tls::Keyring> keyring,
                   raft::tls::Keyring::open(security->key_path, raft::tls::Credentials::Use::kClient));
  const auto rights = is_read_only ? raft::tls::Rights::kReader : raft::tls::Rights::kClient;
  DQLITE_TRY(keyring->current()->write_client_key(path, name, rights));
  return keyring->current()->fingerprint();
}

Status back_up_for_ctl(sqlite3* handle, const std::string& description, const std::string& database,
                       int descriptor, bool allows_stale) {
  const int copy = ::fcntl(descriptor, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
  if (copy < 0) return vfs::failed_call("dup", "the temporary file", errno);
  constexpr bool kMayBeUnlinked = true;
  const BackupTarget target{description,
                            std::make_shared<vfs::PosixFile>("the temporary file", copy, kMayBeUnlinked),
                            allows_stale};

  InterruptProbe probe(handle);
  const auto write = is_remote_database(database) ? back_up_remote : back_up;
  return write(handle, target, database, probe.cancel()).status();
}

Status check_newest_for_ctl(sqlite3* handle) {
  DQLITE_TRY_VALUE(const ConnectionNode node, node_of_connection(handle));
  InterruptProbe probe(handle);
  return check_newest(node, probe.cancel());
}

const auto kCallFunction = ProgramFunction::of<library::kCall, call_in_directory>();
const auto kIsRunningFunction = ProgramFunction::of<library::kIsRunning, is_node_running>();
const auto kProbeFunction = ProgramFunction::of<library::kProbe, owner_of_port>();
const auto kReportFunction = ProgramFunction::of<library::kReport, report_of_node>();
const auto kImportFunction = ProgramFunction::of<library::kImport, import_in_directory>();
const auto kClientKeyFunction = ProgramFunction::of<library::kClientKey, client_key_in_directory>();
const auto kBackUpFunction = ProgramFunction::of<library::kBackUp, back_up_for_ctl>();
const auto kCheckNewestFunction = ProgramFunction::of<library::kCheckNewest, check_newest_for_ctl>();
const auto kCheckPagesFunction = ProgramFunction::of<library::kCheckPages, vfs::check_pages>();
const auto kLastWarningFunction = ProgramFunction::of<library::kLastWarning, vfs::last_warning>();

// --- dqlite-run ---

template <typename Answer>
Result<Answer> ask_open_node(const std::string& directory, const admin::Request<Answer>& request,
                             int timeout_ms) {
  const std::shared_ptr<vfs::NodeAccess> node = node_registry().find(directory);
  if (node == nullptr) return Status(Code::kRefused, "the node of " + directory + " has stopped");
  return call_node(*node, request, {timeout_ms});
}

// A failure is a part of the answer, because an SQL error would lose its code.
codec::LockAnswer claim_lock(sqlite3*, const std::string& directory, const std::string& database,
                             int timeout_ms, codec::LockRequest request, codec::FilesReadiness files,
                             const codec::LauncherDetails& details) {
  request.details = details;
  const auto answer =
      ask_open_node(directory, admin::kClaim({database, files, std::move(request)}), timeout_ms);
  return answer ? *answer : codec::LockAnswer{answer.status()};
}

Result<codec::NodeKey> key_of_node(sqlite3*, const std::string& directory, int timeout_ms) {
  DQLITE_TRY_VALUE(const auto security, ask_open_node(directory, admin::kSecurity(), timeout_ms));
  return security ? codec::NodeKey{security->key_path, security->encrypts_forwarding} : codec::NodeKey{};
}

template <const auto& kCommand>
auto ask_for_files(sqlite3*, const std::string& directory, const std::string& lock) {
  constexpr int kTimeoutMs = 5000;
  return ask_open_node(directory, kCommand(lock), kTimeoutMs);
}

const auto kLateImportFunction = ProgramFunction::of<library::kLateImport, import_for_launcher>();
const auto kClaimFunction = ProgramFunction::of<library::kClaim, claim_lock>();
const auto kNodeKeyFunction = ProgramFunction::of<library::kNodeKey, key_of_node>();
const auto kFactsFunction = ProgramFunction::of<library::kFilesFacts, ask_for_files<admin::kFilesFacts>>();
const auto kDetailsFunction =
    ProgramFunction::of<library::kFilesDetails, ask_for_files<admin::kFilesDetails>>();
const auto kPagesFunction = ProgramFunction::of<library::kFilesPages, ask_for_files<admin::kFilesPages>>();
const auto kPlainFunction = ProgramFunction::of<library::kFilesPlain, ask_for_files<admin::kFilesPlain>>();

// --- SQLite's side ---

// A text that contains NUL, such as a record, is passed as a blob in both directions.
Status run_program_function(sqlite3_context* context, std::span<sqlite3_value*> values) {
  // The programs serve clients while they run a node.
  sqlite3* handle = sqlite3_context_db_handle(context);
  if (is_client_connection(handle)) return {Code::kRefused, "not authorized"};

  SqlRow arguments = row_of_arguments(values);
  for (size_t i = 0; i < values.size(); i++) {
    if (sqlite3_value_type(values[i]) != SQLITE_BLOB) continue;
    const auto* bytes = static_cast<const char*>(sqlite3_value_blob(values[i]));
    arguments[i] = std::string(bytes, bytes + sqlite3_value_bytes(values[i]));
  }

  const auto* function = static_cast<const ProgramFunction*>(sqlite3_user_data(context));
  DQLITE_TRY_VALUE(const SqlRows rows, function->run(arguments, handle));
  if (rows.empty()) return Status::ok();

  if (const std::string text = text_at(rows.front(), 0); text.contains('\0')) {
    sqlite3_result_blob(context, text.data(), static_cast<int>(text.size()), SQLITE_TRANSIENT);
  } else {
    return_column(context, rows.front(), 0);
  }
  return Status::ok();
}

void program_function(sqlite3_context* context, int count, sqlite3_value** values) {
  try {
    const Status status = run_program_function(context, {values, static_cast<size_t>(count)});
    if (!status) sqlite3_result_error(context, status.message().c_str(), -1);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);
  }
}

}  // namespace

int register_program_functions(sqlite3* handle) {
  if (const int rc = register_replace_function(handle); rc != SQLITE_OK) return rc;

  for (const ProgramFunction* each = ProgramFunction::first; each != nullptr; each = each->next) {
    const bool is_for_ctl = std::string_view(each->command.name).starts_with("dqlite_ctl_");
    if (!(is_for_ctl ? kIsCtlProcess : kIsClaimingProcess)) continue;

    const int rc = sqlite3_create_function_v2(handle, each->command.name, -1, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                              const_cast<ProgramFunction*>(each), program_function, nullptr,
                                              nullptr, nullptr);
    if (rc != SQLITE_OK) return rc;
  }
  if (!kIsCtlProcess) return SQLITE_OK;

  int rc = register_script_table(handle);
  if (rc == SQLITE_OK) rc = register_foreign_key_switch(handle);
  return rc;
}

}  // namespace dqlite::extension
