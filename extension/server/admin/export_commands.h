// The admin commands behind dqlite_backup_all(). They only read (vfs/replica/node_exports.h): the caller writes the
// files, because a guest may have other mounts and other permissions than its host [G40].
#pragma once

#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// Returns one row: the position, and the fields of a vfs::ExportListing as a text.
extern const AdminCommand kBeginExportCommand;
// Takes the arguments of NodeExports::read, and returns the pages as a text.
extern const AdminCommand kReadExportCommand;
// Takes the ID of an export.
extern const AdminCommand kEndExportCommand;

}  // namespace dqlite::extension
