// Reads the log of a member that is not running. Its caller has to know before the start whether other
// members may wait for this one, and what the start would replay.
//
// The log is recovered, as by every start, and otherwise left as it is. Blocking: the thread that opens the
// node, which has the directory's lock.
#pragma once

#include <functional>

#include "raft/log/disk.h"
#include "raft/log/identity.h"
#include "raft/node.h"

namespace dqlite::raft {

struct OfflineLog {
  bool is_alone = false;  // there is no other member
  EntryId last;
};

// Calls `visit` with every entry in order, and returns its failure if it has one. Returns kCorrupt if the log
// is damaged.
Result<OfflineLog> read_offline_log(Disk& disk, const NodeOptions& options, const Identity& identity,
                                    const std::function<Status(const Entry&)>& visit);

}  // namespace dqlite::raft
