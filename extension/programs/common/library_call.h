// Calls an SQL function of the library that is declared as a command (extension/sql/program_functions.h).
#pragma once

#include "extension/programs/common/sqlite_client.h"
#include "extension/sql/program_functions.h"

namespace dqlite::launcher {

// Returns the statement that makes the call.
std::string call_sql(const admin::EncodedRequest& request);
// Runs that statement. Returns no row if its value is NULL.
Result<admin::SqlRows> run_call(SqliteClient& connection, const admin::EncodedRequest& request);

template <typename Answer>
admin::Outcome<Answer> call_library(SqliteClient& connection, const admin::Request<Answer>& request) {
  return request.read_answer(run_call(connection, request));
}

}  // namespace dqlite::launcher
