// The work of dqlite_ctl_restore(path): replaces the main database of a connection with a plain SQLite file
// (vfs/access/page_restore.h). dqlite-ctl has checked the file, which has no WAL and no journal.
//
// Reports its progress to the SQL function dqlite_progress(), whose failure cancels the restore. Called on an
// application thread, inside a call of SQLite.
#pragma once

#include <string>

#include "codec/base/status.h"

struct sqlite3;

namespace dqlite::extension {

Status restore_file(sqlite3* handle, const std::string& path);

}  // namespace dqlite::extension
