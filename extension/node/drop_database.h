// Drops a database on every member, with one log entry.
//
// It takes no write lock. The entry ends the database's stream in the Raft core, so every transaction that has not
// reached the log by then is refused. Any thread but the applier's; the calls wait for the cluster.
#pragma once

#include <string>

#include "raft/node.h"
#include "vfs/access/host_access.h"

namespace dqlite::extension {

// After an inferred drop the members keep a copy (vfs/replica/dropped_copies.h).
enum class DropCause : uint8_t { kOrdered, kInferred };

// Returns the log index of the drop when this node has applied it. A database that was never written exists on this
// node alone, and its drop has index 0. kUnknown: the database may or may not be dropped.
Result<uint64_t> drop_database(vfs::HostAccess& node, raft::Node& consensus, vfs::Database& database,
                               DropCause cause, Deadline deadline, const codec::Fence& fence = {});
// Drops the database that has this name in the cluster when the call begins. kNotFound: there is none.
Result<uint64_t> drop_database(vfs::HostAccess& node, raft::Node& consensus, const std::string& name,
                               Deadline deadline, const codec::Fence& fence = {});

}  // namespace dqlite::extension
