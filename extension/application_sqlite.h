// Checks whether the SQLite of the application can carry this extension: it may be too old, or
// lack a part of it.
//
// Called once, at load, before any other function of SQLite, because a function that was left out of a build is a null
// pointer in its table.
#pragma once

#include <string>

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns an empty text if it can, otherwise a message with the cause and the remedy.
std::string obstacle_in(const sqlite3_api_routines& api);

}  // namespace dqlite::extension
