// The tables dqlite_cluster, dqlite_databases, dqlite_status and dqlite_verify. Each gets all its rows from an admin command
// (extension/admin/table_rows.h) when a statement begins to read it. SQLite calls them on application threads.
#pragma once

#include "extension/admin/admin_command.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Sets the result of `context`. It is NULL for a column that a host of an older version has not sent.
void return_column(sqlite3_context* context, const SqlRow& row, size_t column);

// Returns an SQLite result code.
int register_tables(sqlite3* handle);

}  // namespace dqlite::extension
