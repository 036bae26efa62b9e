// Takes over what plain SQLite wrote to the database files while the node was down.
//
// Only a node that is alone in its cluster does this, since the copies of other members would differ. Nothing
// may be lost by it: the log has no transaction that is missing in the files (after a crash it may), the
// change counter of a file shows a write by SQLite, and `integrity_check` finds nothing.
//
// The entries of the old log do not lead to what the files hold. So the node becomes a new cluster of one,
// whose log begins after the files. A crash between these steps leaves either changed files, which the next
// start takes over, or the new cluster:
//   1. the decision that the node is a cluster of one is stored (raft/node/force_new_cluster.h)
//   2. each changed file gets a checkpoint record above the end of the log (vfs/file/changed_file.h)
//   3. the log begins after those records, when the node is opened
// Called on the thread that opens the node, before its databases are open.
#pragma once

#include <string>

#include "raft/log/identity.h"
#include "vfs/replica/database_set.h"

namespace dqlite::extension {

// Returns what was taken over, as a sentence for the host's log. kRefused: nothing was, and the
// sentence says why.
Result<std::string> take_changed_files(const vfs::NodePaths& paths, raft::IdentityFile& identity);

}  // namespace dqlite::extension
