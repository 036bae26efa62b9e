// The members that have left this node's cluster by a forced recovery (raft/membership/departures.h): the file
// `<node directory>/departed`.
//
// Body of the mirrored checked file (raft/log/checked_file.h):
//   u64, u64  id of the cluster: high and low half
//   u32       number of members
//   u64       id of each member
// A file that is of another cluster, or cannot be read, names no member; the node then finds them again. Blocking: the
// reader thread, or the thread that opens the node.
#pragma once

#include <string>
#include <vector>

#include "raft/core/types.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

Status write_departures(Disk& disk, const std::string& directory, const ClusterId& cluster,
                        const std::vector<NodeId>& members);
std::vector<NodeId> read_departures(Disk& disk, const std::string& directory, const ClusterId& cluster);

}  // namespace dqlite::raft
