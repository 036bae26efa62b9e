// Newest entry that this member has heard to be committed and that its own log lacks: the file `<node
// directory>/heard`.
//
// With it, a majority whose logs end before a committed entry knows so after a restart, too, and elects no
// member that lacks the entry (Core::heard_commit). The file is seldom written, since a log seldom lacks such
// an entry. It is left in place afterwards, when it says nothing new.
//
// Body of the checked file (raft/log/checked_file.h):
//   u64, u64  id of the cluster: high and low half
//   u64       index of the entry
//   u64       term of the entry
//   u64       term in which it was heard to be committed
// A file that is of another cluster, or cannot be read, counts as nothing heard. Blocking: the reader thread,
// or the thread that opens the node.
#pragma once

#include <string>

#include "raft/core/peer_record.h"
#include "raft/log/disk.h"

namespace dqlite::raft {

Status write_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster,
                          const HeardCommit& heard);
HeardCommit read_peer_records(Disk& disk, const std::string& directory, const ClusterId& cluster);

}  // namespace dqlite::raft
