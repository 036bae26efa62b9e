// Tells the stores of `dqlite-run --files` (codec/file_store.h) from an application's databases. Any thread; may block on the disk.
#pragma once

#include <string>

#include "vfs/replica/database_directory.h"

namespace dqlite::extension {

// True if the database has been written, and its header shows that it is no store. False if it cannot be read.
bool belongs_to_application(vfs::Database& database);
// Returns kRefused if a client key may not use the database, because it is a store or may become one.
Status check_client_access(vfs::DatabaseDirectory& databases, const std::string& name);

}  // namespace dqlite::extension
