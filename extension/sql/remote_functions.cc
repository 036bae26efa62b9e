#include "extension/sql/remote_functions.h"

#include <new>
#include <optional>
#include <utility>
#include <vector>

#include "extension/sql/leader_database.h"
#include "extension/sql/query_table.h"
#include "extension/sql/sql_value.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

void fail_remote(sqlite3_context* context, const RemoteFailure& failure) {
  vfs::report_error(sqlite3_context_db_handle(context), failure.code, failure.message);
  sqlite3_result_error(context, failure.message.c_str(), -1);
  sqlite3_result_error_code(context, failure.code);
}

void exec_on_leader(sqlite3_context* context, int count, sqlite3_value** values) {
  if (count == 0 || sqlite3_value_type(values[0]) != SQLITE_TEXT) {
    return fail_remote(context, {SQLITE_ERROR,
                                 "dqlite_exec takes a statement as text and its parameters, as in "
                                 "dqlite_exec('INSERT INTO t VALUES(?)', 1)"});
  }
  codec::ClientRequest request{.type = codec::RequestType::kExecSql, .schema = 1};
  request.text = reinterpret_cast<const char*>(sqlite3_value_text(values[0]));
  Result<std::vector<codec::Value>> parameters = statement_parameters(count, values, 1);
  if (!parameters) return fail_remote(context, {SQLITE_ERROR, parameters.status().message()});
  request.parameters = std::move(*parameters);
  LeaderDatabase leader(sqlite3_context_db_handle(context));
  ByteView answer;
  if (const auto failure = leader.run(std::nullopt, request, codec::ResponseType::kResult, answer)) {
    return fail_remote(context, *failure);
  }
  const Result<codec::ClientResult> result = codec::decode_result(answer);
  if (!result) return fail_remote(context, {SQLITE_ERROR, result.status().message()});
  if (const auto failure = leader.finish()) return fail_remote(context, *failure);
  sqlite3_result_int64(context, static_cast<sqlite3_int64>(result->changes));
}

void guarded_exec(sqlite3_context* context, int count, sqlite3_value** values) {
  try {
    exec_on_leader(context, count, values);
  } catch (const std::bad_alloc&) {
    sqlite3_result_error_nomem(context);
  }
}

}  // namespace

int register_remote_functions(sqlite3* handle) {
  const int rc = sqlite3_create_function_v2(handle, "dqlite_exec", -1, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                            nullptr, guarded_exec, nullptr, nullptr, nullptr);
  return rc == SQLITE_OK ? register_query_table(handle) : rc;
}

}  // namespace dqlite::extension
