// Finds out from the stack of the present thread which function of SQLite has called the VFS.
//
// A search takes microseconds. It finds nothing if SQLite has no unwind tables. Any thread.
#pragma once

namespace dqlite::vfs {

// True if the innermost of sqlite3_step and the functions of `is_inside_reset` is sqlite3_step.
bool is_inside_step();
// True inside sqlite3_reset, sqlite3_finalize or sqlite3_blob_close, even if a virtual table steps a statement there.
bool is_inside_reset();
// True inside sqlite3_backup_step.
bool is_inside_backup();

}  // namespace dqlite::vfs
