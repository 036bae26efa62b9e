// What the commands for `dqlite-run --files` share with those for its lock.
#pragma once

#include "codec/file_store.h"
#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// Fails if the cluster stores files for the lock, and its launcher has no --files.
Status check_uses_files(LocalNode& node, const std::string& lock, codec::FilesReadiness files);
// Returns the member that has brought the data, or 0.
raft::NodeId origin_of_data(LocalNode& node);

}  // namespace dqlite::extension
