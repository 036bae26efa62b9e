// Makes programs replicate that open a database by its plain path and cannot be told to use a URI.
//
// Where DQLITE_DATABASE is set (vfs/options/environment.h), this VFS becomes the default one of the process.
// It gives the databases that are named there, and those that a running node has, to the VFS `dqlite`, and
// all others to the VFS that was the default before, unless plain_files.h or diverging_files.h objects. Any thread.
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Called at load, after register_vfs(). Does nothing without DQLITE_DATABASE. Returns an SQLite result code.
int register_default_vfs();

// True if `file` is the open file of a plain database, and a change of it would be refused.
bool refuses_changes(const sqlite3_file* file);

// Returns the VFS that would be the default one without this: it opens any database as a plain file.
sqlite3_vfs* plain_vfs();

}  // namespace dqlite::vfs
