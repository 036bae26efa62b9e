// The messages that explain the result codes of this VFS.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "codec/base/status.h"
#include "codec/result_codes.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Keeps the message of a failure for `dqlite_last_error()`, and writes it to SQLite's error log. Null for
// `connection`: there is none yet, as in a failed open, so the message is kept for the process. Any thread.
//
// Failures of a statement that SQLite retries, since the busy handler waits, get one line in the log, and another
// one when the message changes.
void report_error(sqlite3* connection, int code, const std::string& message);
// Reports an open that is refused, and returns `code`.
int refuse_open(const std::string& message, int code = SQLITE_CANTOPEN);
// Prints the newest message of `connection`, and tells `dqlite-ctl run` if that has started this process. Only the first call of a
// process has an effect. A program that ignores the error of a read would otherwise seem to have found no rows.
void report_refused_read(sqlite3* connection) noexcept;
// Prints `message` if the process is the sqlite3 shell and reads from and writes to a terminal. The shell shows only
// SQLite's text for a failed open, and continues with a database in memory.
void tell_shell_user(const std::string& message);
// Writes to the event log only. `report_error` does so for SQLITE_CANTOPEN.
void log_refused_open(const std::string& message);
// Returns how many failures this process has reported, by their code.
std::map<int, uint64_t> error_counts();
// Returns the newest message of `connection` or of the process, which may be about an ATTACH of this
// connection. Empty if there is none.
std::string last_error(sqlite3* connection);
// Returns the newest message of `connection` if it was reported as SQLITE_WARNING, and otherwise an empty text.
std::string last_warning(sqlite3* connection);
void forget_errors(sqlite3* connection);

// Passes the lines of `base::queue_log` on to sqlite3_log. Called on the application's threads only, since
// that function is the application's [V-D12].
void pass_on_log_lines();
// Stops logging, since the process exits. The application's main function has returned, and what its log function
// uses may be gone, but threads may still fail.
void end_log();

}  // namespace dqlite::vfs
