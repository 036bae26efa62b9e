// Checks whether the SQLite of the application can carry this extension: it may be too old, or
// lack a part of it.
//
// Called once, at load, before any other function of SQLite, because a function that was left out of a build is a null
// pointer in its table.
#pragma once

#include <string>

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// SQLite 3.35 is of 2021. The newest function that the extension calls is sqlite3_txn_state (3.34). dqlite-run uses
// these two as well, to refuse a program before it starts.
constexpr int kOldestSqlite = 3035000;
inline std::string oldest_sqlite_text() {
  return "dqlite requires 3." + std::to_string(kOldestSqlite / 1000 % 1000) + " or later";
}

// Returns an empty text if this SQLite can carry the extension, otherwise a message with the cause and the remedy.
std::string obstacle_in(const sqlite3_api_routines& api);

}  // namespace dqlite::extension
