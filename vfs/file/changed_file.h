// A database file that plain SQLite changed while no node ran, and that becomes the newest state of its node
// [A9 iii].
//
// The caller makes sure that this is allowed: only in a node without other members, whose log holds nothing
// that is not in the file. Called on an application's thread before the node opens its databases.
#pragma once

#include <string>
#include <vector>

#include "vfs/file/database_file.h"

namespace dqlite::vfs {

struct KnownFile {
  CheckpointRecord record;  // the older one, if a checkpoint was interrupted
  std::string path;
};

// Returns the databases that have a checkpoint record in the node's directory.
Result<std::vector<KnownFile>> known_files(Files& files, const std::string& directory,
                                           const std::string& node_directory);

// True if neither change counter of the file is the one of its last checkpoint. One alone may be corrupt.
Result<bool> was_changed_by_sqlite(Files& files, const KnownFile& known);

// Makes the file, as it is, the state of its database at (index, term), which must be above every log entry
// that a record of the node names. Durable on return; after a crash before that the file still counts as
// changed.
Status take_changed_file(Files& files, const std::string& directory, const std::string& node_directory,
                         const KnownFile& known, uint64_t index, uint64_t term);

}  // namespace dqlite::vfs
