// The work of dqlite_ctl_restore(path, version): replaces the main database of a connection with a plain SQLite file
// (vfs/access/page_restore.h). dqlite-ctl has checked the file, which has no WAL and no journal.
//
// Reports its progress to the SQL function dqlite_progress(), whose failure cancels the restore. Called on an
// application thread, inside a call of SQLite.
#pragma once

#include <sys/stat.h>

#include <string>

#include "codec/base/status.h"

struct sqlite3;

namespace dqlite::extension {

// Returns a text that changes when the file is written or replaced. Inline, because dqlite-ctl does not link this module.
inline std::string file_version(const struct stat& file) {
  return std::to_string(file.st_dev) + ":" + std::to_string(file.st_ino) + ":" +
         std::to_string(file.st_size) + ":" + std::to_string(file.st_mtim.tv_sec) + "." +
         std::to_string(file.st_mtim.tv_nsec);
}

// Fails unless the file has `checked_version` until its last page has been read.
Status restore_file(sqlite3* handle, const std::string& path, const std::string& checked_version);

}  // namespace dqlite::extension
