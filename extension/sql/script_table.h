// The table-valued function dqlite_ctl_script(address, sql, timeout_ms), with which dqlite-ctl runs SQL on the leader.
//
// Unlike dqlite_query(), it runs several statements, one after the other on one connection, and passes on each value as
// it is. The table has a row for each value: the number of its column, the name of that column, and the value. A row of
// NULLs follows each statement that has completed. `timeout_ms` limits the search for the leader and each wait for the
// write lock.
//
// The shell uses dqlite_ctl_shell(action, text, timeout_ms), whose connection to the leader lasts from one call to the next.
// The actions 'connect', 'query', 'execute' and 'close' are the functions of shell_connection.h. The table has the same columns,
// but no row of NULLs. A failure of dqlite_progress() cancels a call; sqlite3_interrupt() would hide its outcome.
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

int register_script_table(sqlite3* handle);

}  // namespace dqlite::extension
