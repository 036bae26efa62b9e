// The admin commands behind `dqlite-ctl import` and `dqlite-run --import` (extension/node/file_import.h).
#pragma once

#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// Takes a scope, the name of a further file or an empty text, and 1 if a new node is to wait for its cluster. The scope is
// 'name', 'directory', 'subdirectories', or 'node' for the host's own selection. Returns the number of imported databases, and
// then a row with a message for each file that was not imported.
extern const AdminCommand kImportCommand;
// Returns a text that says how far the newest import has come.
extern const AdminCommand kImportProgressCommand;
// Returns why the node is not ready, or no row if it is ready or if waiting would not help. Takes the number of machines
// in `join`, and 1 if the node was a member before its start. A follower that is ready, but
// has fewer voters than those should provide, returns an empty text.
// An optional third argument names a database, or is empty. The lack of its first data is then an obstacle for a member, too.
extern const AdminCommand kStartObstacleCommand;
// Returns vfs::unreplicated_text after a complete search, or no row if all selected files are replicated.
extern const AdminCommand kUnreplicatedCommand;

}  // namespace dqlite::extension
