// Detects a -wal whose database file is gone. Any thread.
#pragma once

#include <string>

#include "codec/base/status.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

// Returns an error if the file at `path` is missing or empty and its -wal has frames. SQLite would delete that -wal.
Status check_wal_has_database(Files& files, const std::string& path);

}  // namespace dqlite::vfs
