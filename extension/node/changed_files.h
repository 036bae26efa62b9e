// Opens the databases of a node, whose files other programs may have changed while it was down.
//
// A member with others moves such a file aside, and gets the cluster's copy (vfs/file/file_state.h).
// Its Raft log is intact, so it votes as before. It serves nothing of that database until the copy is there.
//
// A node that is alone in its cluster takes over what plain SQLite wrote. Nothing
// may be lost by it: the log has no transaction that is missing in the files (after a crash it may), the
// change counter of a file shows a write by SQLite, and `integrity_check` finds nothing.
//
// The entries of the old log do not lead to what the files hold. So the node becomes a new cluster of one,
// whose log begins after the files. A crash between these steps leaves either changed files, which the next
// start takes over, or the new cluster:
//   1. the decision that the node is a cluster of one is stored (raft/recovery/force_new_cluster.h)
//   2. each changed file gets a checkpoint record above the end of the log (vfs/file/changed_file.h)
//   3. the log begins after those records, when the node is opened
//
// If it cannot take a file over, or if the file is missing, it serves its other databases.
//
// Called on the thread that opens the node.
#pragma once

#include <memory>
#include <string>

#include "raft/log/identity.h"
#include "vfs/replica/node_storage.h"

namespace dqlite::extension {

struct OpenedDatabases {
  std::unique_ptr<vfs::NodeStorage> storage;
  std::string notice;     // what was done about changed files; empty if there were none
  std::string refusal{};  // why changed files were not taken over
};

// Without `may_call_sqlite` nothing is taken over. `threads_may_call_sqlite` is true if a thread of the node may do so later.
// kRefused: the message says what to do.
Result<OpenedDatabases> open_databases(const vfs::NodePaths& paths, raft::IdentityFile& identity,
                                       bool may_call_sqlite, bool threads_may_call_sqlite);

}  // namespace dqlite::extension
