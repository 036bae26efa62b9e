// Rebuilds the state file from the segments, when both of its slots are lost or unreadable.
//
// Term and vote can then no longer be known. So this is only for a member that leaves its cluster with its
// log (raft/recovery/force_new_cluster.h), and that raises its term above everything in the log before it takes
// part again. The log then begins with the oldest segment from which the sequence has no gap up to the newest
// one. Files that a compaction left over may become part of it again, which does no harm. Calls block; used
// by the thread that opens the node.
#pragma once

#include <string>

#include "codec/base/status.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

// Durable on return. Without any segment, the result is the state of an empty log.
Status rebuild_state(Disk& disk, const std::string& directory);

}  // namespace dqlite::raft
