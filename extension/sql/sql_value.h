// Converts values between SQLite and the client protocol. Used on the thread of the SQL function that
// they belong to.
#pragma once

#include <vector>

#include "codec/tuple.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns the arguments of an SQL function, without the first `skip` ones, as parameters of a statement. They
// are valid as long as SQLite does not convert the arguments. kInvalid: a text contains a NUL, and only what
// is before it would arrive.
Result<std::vector<codec::Value>> statement_parameters(int count, sqlite3_value** arguments, int skip);
void set_result(sqlite3_context* context, const codec::Value& value);

}  // namespace dqlite::extension
