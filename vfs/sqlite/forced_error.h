// Makes the application's sqlite3_step fail from a call of the VFS whose result SQLite ignores, such as an unlock.
//
// SQLite has one error that belongs to the handle instead of a statement: lack of memory. A statement that is nested in
// the application's can raise it, and SQLite keeps it until the outermost step returns (README.md in this folder).
#pragma once

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

// Makes the running sqlite3_step of `handle` return SQLITE_NOMEM. Called on its thread. Has no effect outside a step,
// after an interrupt, or if the application's authorizer denies the nested statement.
void force_step_error(sqlite3* handle);

}  // namespace dqlite::vfs
