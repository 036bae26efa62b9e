// The SQL functions of the extension; docs/reference.md describes them.
//
// Functions that change the cluster are SQLITE_DIRECTONLY, so that a hostile schema cannot call them. A
// failure is an SQL error whose message dqlite_last_error() keeps. SQLite calls the
// functions on application threads; they let no exception out.
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Registers all functions on one connection and returns an SQLite result code. SQLITE_BUSY: the functions are
// there already, and a statement is running; nothing was changed.
int register_functions(sqlite3* handle);

}  // namespace dqlite::extension
