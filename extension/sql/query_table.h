// The table-valued function dqlite_query(address, sql, argument, ...): one row for each row of the result.
//
// SQLite asks for the columns before the statement is known. So one column has the whole row as JSON, and the
// hidden columns c1 to c64 have the values as they are; '*' does not show them. Rows are fetched from the
// leader as they are read.
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns an SQLite result code.
int register_query_table(sqlite3* handle);

}  // namespace dqlite::extension
