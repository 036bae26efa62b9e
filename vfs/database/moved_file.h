// Completes a database file that a program has renamed before all commits were in it. The program expects them there,
// as with stock SQLite.
//
// The file is replaced by a backup, in one rename. A checkpoint would not be safe, because its journal has the old name.
// Called by the FileWatcher, with its file mutex held.
#pragma once

#include <string>

#include "vfs/database/database.h"

namespace dqlite::vfs {

// Returns true if it has replaced the file, and false if the file has all commits or was deleted. After an error, a file
// that lacks commits may exist under another name. Only the directories of the node are searched.
Result<bool> complete_moved_file(Files& files, Database& database, const std::string& directory,
                                 const std::string& node_directory);

}  // namespace dqlite::vfs
