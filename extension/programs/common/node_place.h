// The directory of a node whose database is stored page by page: the value of --node-directory, which has `dqlite-node` and the store.
// Calls block on the disk, and change nothing.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Returns the absolute path of a directory that may be missing, without symbolic links and without a final slash.
Result<std::string> node_directory_path(const std::string& typed);

// Fails if a node or its store is still in the database's directory, which differs from `node_directory`.
Status check_node_has_moved(const std::string& database_directory, const std::string& node_directory,
                            const std::string& lock);

// Fails in a container in which only one of the two directories outlives the container.
Status check_volumes(const std::string& database_directory, const std::string& node_directory);

// True in a container, if `directory` is not on a volume.
bool is_lost_with_container(const std::string& directory);

// Returns `directory` if it exists, and otherwise its nearest ancestor that does.
std::string nearest_existing(const std::string& directory);

}  // namespace dqlite::launcher
