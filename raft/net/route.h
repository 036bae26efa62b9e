// Checks how this machine looks from another one, to find a node that told its cluster an address which only
// its own machine can reach. Asks the kernel's routing table and the resolver, and sends nothing to `target`.
// Blocks: for application threads only.
#pragma once

#include <sys/socket.h>

#include <string>

#include "codec/base/clock.h"
#include "codec/base/status.h"

namespace dqlite::raft::net {

// Returns kInvalid, with the address to use instead, if `listen` is a loopback address and `target` is on
// another machine. Returns ok if that cannot be found out by `deadline`, too. Both must be complete
// addresses.
Status check_reachable_from(const std::string& target, const std::string& listen, Deadline deadline);

// Returns the address from which packets to `target` would leave: `target` itself if that is this machine.
// Empty if there is no route.
std::string source_towards(const sockaddr_storage& target);

}  // namespace dqlite::raft::net
