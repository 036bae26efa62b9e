// The files of a restore that the next start of the node may undo. start_plan.h decides whether it does.
//
// dqlite-run restores the databases before the program starts, and so creates a cluster without knowing the program's
// URI. If that URI has a network address, the node may have to join another cluster instead. It then becomes a new node
// again, which loses nothing, because no database was opened and no other machine could connect.
//
//   provisional    the boot counter of the start that has restored, the names of the databases, and the request
//   discarding     the same file, from the decision to undo the restore until all other files are removed
//
// Any thread. The calls block on the disk, and those that write need the directory's lock.
#pragma once

#include <string>
#include <vector>

#include "extension/node/start/restored_files.h"
#include "extension/node/start/start_plan.h"
#include "raft/log/identity.h"
#include "vfs/replica/database_directory.h"

namespace dqlite::extension {

// A database file whose pages gave the checksum of its record.
struct VerifiedFile {
  vfs::CheckpointRecord record;
  vfs::FileInfo info;  // from before it was read
};

// `request.from` is the location that was read.
Status mark_provisional(const raft::Identity& identity, vfs::DatabaseDirectory& databases,
                        const RestoreRequest& request);
Status remove_provisional_mark(const std::string& node_directory);

// Sets the facts that the marker holds.
Status inspect_provisional(const std::string& node_directory, const raft::Identity& identity,
                           StartFacts& facts);
// Returns the files that are as the restore wrote them.
std::vector<VerifiedFile> verify_restored_files(const vfs::NodePaths& paths);

// Removes the node's files, including its identity, and treats `verified` as `plan.undo` says. Changes nothing unless
// `facts` allow that plan.
Status undo_restore(const vfs::NodePaths& paths, const StartFacts& facts, const StartPlan& plan,
                    const std::vector<VerifiedFile>& verified);

}  // namespace dqlite::extension
