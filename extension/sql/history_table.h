// The table dqlite_history(from [, to, archive, database]): the rows that each archived transaction has inserted,
// updated and deleted in each table (extension/archive/history/). SQLite calls it on application threads.
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns an SQLite result code.
int register_history_table(sqlite3* handle);

}  // namespace dqlite::extension
