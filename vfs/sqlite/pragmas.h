// The pragmas that a replicated database answers: dqlite_read, dqlite_timeout and dqlite_idle, and SQLite's journal_mode and
// locking_mode.
//
// SQLite asks the database that the pragma names, or else main, when it prepares the statement. Such a statement expires when it
// runs (pragma.c, sqlite3VdbeRunOnlyOnce), so one that a driver has cached is prepared again for each later run.
//
// Called on the connection's thread.
#pragma once

namespace dqlite::vfs {

class Connection;

// Answers SQLITE_FCNTL_PRAGMA. `arguments` (pragma.c): the answer, the name of the pragma, and the wanted value or null. After
// SQLITE_NOTFOUND SQLite carries the pragma out, and its answer has the usual type and column name.
int answer_pragma(Connection& connection, char** arguments);

}  // namespace dqlite::vfs
