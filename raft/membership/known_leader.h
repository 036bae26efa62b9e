// The leader as a member names it to users and to other nodes. Loop thread.
#pragma once

#include <optional>

#include "raft/core/core.h"
#include "raft/net/network.h"

namespace dqlite::raft {

// Returns the leader that the core follows or is. One that has removed itself leads until that is committed.
//
// A member hears its leader before it has that leader's entries, so its configuration may lack the leader: after
// a join, or after an absence, for as long as a snapshot takes. Then only the id and the link's address are set.
std::optional<Member> known_leader(const Core& core, const net::Network& network);

}  // namespace dqlite::raft
