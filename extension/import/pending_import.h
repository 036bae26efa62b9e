// Remembers that a node has left files of its selected directory unreplicated, so that a later start with a narrower
// selection still reports them. Any thread; calls block on the disk.
#pragma once

#include <string>

#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {

// Best effort, because only reports and `dqlite-ctl import` depend on it.
void set_import_pending(const std::string& directory, bool is_pending);
// Returns the node's selection, extended to its directory while an import is pending.
vfs::Selection selection_with_pending(const std::string& directory);

}  // namespace dqlite::extension
