// The extended result codes of this VFS, and the messages that explain failures.
//
// The primary code (the lowest byte) tells an application that knows nothing of dqlite what to do, and the
// extended code says more. Tests compare the table in docs/reference.md with this file.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "codec/base/status.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// The node does not lead: write on the leader.
constexpr int kNotLeader = SQLITE_READONLY | (40 << 8);
// There is no leader, and nothing was proposed: try again.
constexpr int kNoQuorum = SQLITE_BUSY | (40 << 8);
// The transaction was proposed, and its outcome is unknown.
constexpr int kLeadershipLost = SQLITE_IOERR | (41 << 8);
// The transaction is certainly not committed.
constexpr int kNotCommitted = SQLITE_IOERR | (42 << 8);
// The node has met a fault and acknowledges nothing more; dqlite_last_error() says which.
constexpr int kNodeFailed = SQLITE_IOERR | (43 << 8);
// The copy was replaced under a long read: read again.
constexpr int kSnapshotLost = SQLITE_IOERR | (44 << 8);
// No majority confirms a leader, as read=linearizable needs.
constexpr int kReadUnconfirmed = SQLITE_IOERR | (45 << 8);
// The database was dropped: close the connection.
constexpr int kDropped = SQLITE_CANTOPEN | (40 << 8);

// Keeps the message of a failure for `dqlite_last_error()`, and writes it to SQLite's error log. Null for
// `connection`: there is none yet, as in a failed open, so the message is kept for the process. Any thread.
//
// Failures of a statement that SQLite retries, since the busy handler waits, get one line in the log, and another
// one when the message changes.
void report_error(sqlite3* connection, int code, const std::string& message);
// Reports an open that is refused, and returns SQLITE_CANTOPEN.
int refuse_open(const std::string& message);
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
void forget_errors(sqlite3* connection);

// Passes the lines of `base::queue_log` on to sqlite3_log. Called on the application's threads only, since
// that function is the application's [V-D12].
void pass_on_log_lines();
// Stops logging, since the process exits. The application's main function has returned, and what its log function
// uses may be gone, but threads may still fail.
void end_log();

}  // namespace dqlite::vfs
