// Checks whether the SQLite of the host process can carry this extension: it may be too old, or
// lack a part of it.
//
// Called once, at load, before any other routine of SQLite: a routine that was left out of a build is a null
// pointer in its table.
#pragma once

#include <string>

#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns an empty text if it can, else a sentence that says what is in the way and what to do.
std::string obstacle_in(const sqlite3_api_routines& api);

}  // namespace dqlite::extension
