// Tells the stores of `dqlite-run --files` (codec/file_store.h) from an application's databases. Any thread; may block on the disk.
#pragma once

#include "vfs/database/database.h"

namespace dqlite::extension {

// True if the database has been written, and its header shows that it is no store. False if it cannot be read.
bool belongs_to_application(vfs::Database& database);

}  // namespace dqlite::extension
