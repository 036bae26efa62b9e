// The admin commands with which dqlite_exec() and dqlite_query() use the node of their connection.
#pragma once

#include "extension/server/admin/admin_command.h"

namespace dqlite::extension {

// Says how the leader is reached, in one row: one of these words, and then addresses. Fails if there is no
// way.
extern const AdminCommand kRouteCommand;
inline constexpr const char* kRouteNew = "new";          // this node belongs to no cluster yet
inline constexpr const char* kRouteHere = "here";        // this node leads
inline constexpr const char* kRouteLeader = "leader";    // at this address
inline constexpr const char* kRouteMembers = "members";  // these may know it; a spare is not told

// Founds the cluster of a new node, as the first write of an application does. Returns the route.
extern const AdminCommand kFirstWriteCommand;

// Waits until this node has applied what a leader has committed, unless it never will. The argument is that
// leader's address, or empty for the leader of this node's cluster.
extern const AdminCommand kCatchUpCommand;

}  // namespace dqlite::extension
