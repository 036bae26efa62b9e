// The SQL function dqlite_exec() and the table-valued function dqlite_query(). They run SQL on the leader,
// from any node and from connections without a node; docs/reference.md describes them. Called on application
// threads, inside a call of SQLite.
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns an SQLite result code.
int register_remote_functions(sqlite3* handle);

}  // namespace dqlite::extension
