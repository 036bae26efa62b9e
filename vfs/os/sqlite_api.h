// SQLite as an extension sees it: through the table of functions that the application passes when it loads the
// library. The library is never linked with libsqlite3. Every file of this module that calls SQLite includes
// this header, and no other one of SQLite's.
//
// If SQLite was built with SQLITE_OMIT_ options, some routines in the table are null. The functions below
// tell which of those that are used here are missing; callers ask them first, and name the option in their
// error.
#pragma once

#include <sqlite3ext.h>

#include <string>

// The table. Null until `dqlite::vfs::set_sqlite_api`; loading the library again sets the same table.
extern "C" __attribute__((visibility("hidden"))) const sqlite3_api_routines* sqlite3_api;

namespace dqlite::vfs {

void set_sqlite_api(const sqlite3_api_routines* api);

// True if SQLite was built for a single thread.
bool lacks_mutexes();
bool lacks_progress_callback();
// Return why dqlite can have no tables in this SQLite, or no clients. Empty if it can.
std::string why_no_tables();
std::string why_no_clients();

}  // namespace dqlite::vfs
