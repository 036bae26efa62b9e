#include "extension/sql/claim_function.h"

#include <cstdlib>

#include "codec/cluster_lock.h"
#include "codec/fields.h"
#include "extension/server/admin/files_commands.h"
#include "extension/server/admin/lock_commands.h"
#include "extension/server/admin/node_commands.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/server/process/node_registry.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/import_functions.h"

namespace dqlite::extension {
namespace {

const bool kIsClaimingProcess = ::secure_getenv(kClaimVariable) != nullptr;

std::string bytes_of_value(sqlite3_value* value) {
  const auto* bytes = static_cast<const char*>(sqlite3_value_blob(value));
  return bytes == nullptr ? "" : std::string(bytes, static_cast<size_t>(sqlite3_value_bytes(value)));
}

Result<SqlRows> run_in_directory(sqlite3_value* value, const AdminCommand& command, const CommandCall& call) {
  const std::string directory = bytes_of_value(value);
  const std::shared_ptr<vfs::NodeAccess> node = node_registry().find(directory);
  if (node == nullptr) return Status(Code::kRefused, "the node of " + directory + " has stopped");
  return run_command_on(*node, command, call);
}

Result<SqlRows> run_claim(sqlite3_value** values) {
  const std::string request = bytes_of_value(values[3]);
  const int64_t readiness = sqlite3_value_int64(values[4]);
  const std::string details = bytes_of_value(values[5]);
  return run_in_directory(
      values[0], kClaimCommand,
      {.arguments = {nullptr, bytes_of_value(values[1]), nullptr, readiness, request, details},
       .timeout_ms = sqlite3_value_int(values[2])});
}

template <const AdminCommand& kCommand>
void files_function(sqlite3_context* context, int, sqlite3_value** values) {
  constexpr int kTimeoutMs = 5000;
  if (is_client_connection(sqlite3_context_db_handle(context)))
    return sqlite3_result_error(context, "not authorized", -1);

  try {
    const CommandCall call{.arguments = {bytes_of_value(values[1])}, .timeout_ms = kTimeoutMs};
    const Result<SqlRows> rows = run_in_directory(values[0], kCommand, call);
    if (!rows.is_ok()) return sqlite3_result_error(context, rows.status().message().c_str(), -1);

    const std::string facts = text_at(rows->at(0), 0);
    sqlite3_result_blob(context, facts.data(), static_cast<int>(facts.size()), SQLITE_TRANSIENT);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);
  }
}

void node_key_function(sqlite3_context* context, int, sqlite3_value** values) {
  if (is_client_connection(sqlite3_context_db_handle(context)))
    return sqlite3_result_error(context, "not authorized", -1);

  try {
    const Result<SqlRows> rows =
        run_in_directory(values[0], kSecurityCommand, {.timeout_ms = sqlite3_value_int(values[1])});
    if (!rows.is_ok()) return sqlite3_result_error(context, rows.status().message().c_str(), -1);

    codec::NodeKey key;
    if (!rows->empty()) {
      const auto* encrypts = value_at<int64_t>(rows->front(), 2);
      key = {text_at(rows->front(), 0), encrypts != nullptr && *encrypts != 0};
    }
    const Bytes encoded = write_fields(key);
    sqlite3_result_blob(context, encoded.data(), static_cast<int>(encoded.size()), SQLITE_TRANSIENT);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);
  }
}

void late_import_function(sqlite3_context* context, int, sqlite3_value** values) {
  if (is_client_connection(sqlite3_context_db_handle(context)))
    return sqlite3_result_error(context, "not authorized", -1);

  try {
    const Result<size_t> count = import_for_launcher(bytes_of_value(values[0]), bytes_of_value(values[1]),
                                                     sqlite3_value_int(values[2]) != 0);
    if (!count.is_ok()) return sqlite3_result_error(context, count.status().message().c_str(), -1);
    sqlite3_result_int64(context, static_cast<int64_t>(*count));
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);
  }
}

void claim_function(sqlite3_context* context, int, sqlite3_value** values) {
  if (is_client_connection(sqlite3_context_db_handle(context)))
    return sqlite3_result_error(context, "not authorized", -1);

  try {
    const Result<SqlRows> rows = run_claim(values);
    const Bytes failure = write_fields(codec::LockAnswer{rows.status()});
    const std::string answer =
        rows.is_ok() ? text_at(rows->at(0), 0) : std::string(failure.begin(), failure.end());
    sqlite3_result_blob(context, answer.data(), static_cast<int>(answer.size()), SQLITE_TRANSIENT);
  } catch (const std::exception& error) {
    sqlite3_result_error(context, error.what(), -1);
  }
}

}  // namespace

int register_claim_function(sqlite3* handle) {
  if (!kIsClaimingProcess) return SQLITE_OK;

  const auto define = [handle](const char* name, int count,
                               void (*function)(sqlite3_context*, int, sqlite3_value**)) {
    return sqlite3_create_function_v2(handle, name, count, SQLITE_UTF8 | SQLITE_DIRECTONLY, nullptr, function,
                                      nullptr, nullptr, nullptr);
  };
  int code = define("dqlite_run_claim", 6, claim_function);
  if (code == SQLITE_OK) code = define("dqlite_run_key", 2, node_key_function);
  if (code == SQLITE_OK) code = define("dqlite_run_files", 2, files_function<kFilesFactsCommand>);
  if (code == SQLITE_OK) code = define("dqlite_run_files_details", 2, files_function<kFilesDetailsCommand>);
  if (code == SQLITE_OK) code = define("dqlite_run_files_pages", 2, files_function<kFilesPagesCommand>);
  if (code == SQLITE_OK) code = define("dqlite_run_files_plain", 2, files_function<kFilesPlainCommand>);
  if (code == SQLITE_OK) code = define("dqlite_run_import", 3, late_import_function);
  return code;
}

}  // namespace dqlite::extension
