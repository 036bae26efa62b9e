// The admin commands that need the node's archiver. Both return no row on a node without `archive=`.
#pragma once

#include "extension/admin/admin_command.h"

namespace dqlite::extension {

// Returns the value of `archive=`, and the store that it stands for in the host; NULL if the settings are invalid.
extern const AdminCommand kArchiveLocationCommand;
// Returns a position once all that the node has applied is in the store.
extern const AdminCommand kArchiveNowCommand;

}  // namespace dqlite::extension
