// Calls a function when SQLite first writes to an open file of another VFS.
//
// Until then the file has a copy of its methods with another xWrite; afterwards it has its own again. Used on the
// thread that SQLite uses the file on.
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Returns the `szOsFile` that a VFS needs to watch the files of `inner`.
int size_for_first_write(const sqlite3_vfs& inner);

// `inner` has just opened `file` as `name`, which SQLite keeps until it closes the file.
void on_first_write(const sqlite3_vfs& inner, sqlite3_file* file, const char* name,
                    void (*callback)(const char* name) noexcept);

}  // namespace dqlite::vfs
