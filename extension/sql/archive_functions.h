// The work of the SQL functions dqlite_restore() and dqlite_archive_now(), and the table dqlite_archive. Called on
// application threads, inside a call of SQLite.
#pragma once

#include <span>
#include <string>

#include "extension/sql/archive_access.h"

namespace dqlite::extension {

// Returns a JSON object that describes the file. After a failure no file is left.
Result<std::string> restore_from_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                         const archive::IsCancelled& is_cancelled);
// Returns a position.
Result<std::string> archive_on_node(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                    const archive::IsCancelled& is_cancelled);

// Returns an SQLite result code.
int register_archive_table(sqlite3* handle);

}  // namespace dqlite::extension
