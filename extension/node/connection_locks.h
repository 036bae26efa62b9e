// A node's part in the locks of connections (vfs/sqlite/lock_claim.h): it passes their requests to the leader, and releases the locks of
// processes on its machine that have ended. Any thread.
#pragma once

#include <string>

#include "codec/cluster_lock.h"
#include "raft/node.h"

namespace dqlite::extension {

// Asks the leader, and fills in `answer`. The node must be a member with the feature level of locks. After a grant, this waits until
// the node has applied it.
Status ask_for_connection(raft::Node& consensus, const std::string& directory, codec::LockRequest request,
                          Deadline deadline, codec::LockAnswer& answer);

// Called once a second. Does not wait for the leader, because the next call repeats the releases.
void release_abandoned_locks(raft::Node& consensus, const std::string& directory);

}  // namespace dqlite::extension
