// Handles commits whose result the application probably does not check.
//
// Outside a transaction, INSERT ... RETURNING yields its rows first, and commits in its last sqlite3_step. A driver's call
// for one row omits that step. SQLite then commits in sqlite3_reset or sqlite3_finalize, and many drivers discard the
// result. The same holds for sqlite3_blob_close. No error reaches such a program, so the VFS tells the operator, and ends the
// process if ErrorDelivery::write_failed allows that.
//
// The warning is the file `dqlite-node/unchecked-commit`, with one line of text. A message to the host would not do,
// because the host's exit or suspension may be why a guest's commit has failed. The file is empty if the disk was full.
//
// The functions with a handle are called inside a call of SQLite, on its thread. Reports are best effort.
#pragma once

#include <string>

#include "codec/base/io/database_path.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Called after a successful commit. Writes the first unchecked commit of this process to the event log.
void log_first_unchecked_commit(sqlite3* handle, const base::Path& database) noexcept;

// Called when an error ends a write transaction. True if the application has a row of a statement that writes, or closes
// a blob, and no step will return the error.
bool is_failure_unchecked(sqlite3* handle);
// Reports such an error on standard error, in the event log and in the node's warning. Waits half a second at most for the
// output. With `ends_process`, it then kills this process.
void report_unchecked_failure(sqlite3* handle, const base::Path& database, int code,
                              bool ends_process) noexcept;

// Returns the warning of the node of `directory`, or an empty text. Any thread.
std::string unchecked_commit_warning(const std::string& directory);

}  // namespace dqlite::vfs
