// Keeps a tenant's subdirectory from joining a cluster as a node's directory.
//
// Unless DQLITE_DATABASE or dqlite_start() names a directory, the directory of the first database becomes that of a new node.
// If that database is acme/main.db, the node would call it main.db, and share it with every other tenant that is opened first on some machine. So the
// node tells its guess when it asks to join (raft::LocalData::introduction), and the member compares it with its databases.
#pragma once

#include <string>
#include <vector>

#include "codec/bytes.h"
#include "vfs/options/open_request.h"

namespace dqlite::extension {

// Returns no bytes if the user has named the directory. Otherwise: directory and name as texts, u8 `subdirectories=1`.
Bytes describe_guess(const vfs::OpenRequest& first_open);
// Returns kRefused if the guess does not fit the names of the cluster's databases. Pure.
Status check_guess(ByteView guess, const std::vector<std::string>& names);
// The files of a refused node keep the subdirectory from belonging to the right node. They are removed if this start has created
// them, and the node then stops. Older files may be the user's. Returns `refusal`, with the remedy if files remain.
Status give_up_misplaced_node(const std::string& node_directory, bool is_new, const Status& refusal);

}  // namespace dqlite::extension
