// The SQL function dqlite_replace(path), which replaces the main database of a connection with a plain SQLite file, in one transaction
// (vfs/access/page_restore.h). Only a failure whose outcome is unknown may have changed the database.
//
// It reports its progress to the SQL function dqlite_progress(), whose failure cancels it. SQLite calls it on application threads.
#pragma once

struct sqlite3;

namespace dqlite::extension {

// Returns an SQLite result code.
int register_replace_function(sqlite3* handle);

}  // namespace dqlite::extension
