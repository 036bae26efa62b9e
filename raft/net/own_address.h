// The address that a node tells the others, where that is not the one to which it binds.
//
// Asks the kernel and the resolver, and sends nothing. Blocks as the resolver does: not for the loop thread.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/net/address.h"
#include "codec/base/status.h"

namespace dqlite::raft::net {

// Completes `listen=` as `complete_address` does. `:9001` stands for `0.0.0.0:9001`.
Result<std::string> complete_listen_address(std::string_view typed);
// True for a complete address whose host is 0.0.0.0 or [::].
bool is_wildcard(const std::string& address);

// Guesses the host of a node that listens at `port` on all addresses. In this order it takes
//   1. the entry of `members` that is this machine with this port,
//   2. `earlier`, the last guess, if that is still this machine; or if `members` has it, because its network or its name
//      may come up later, unless this machine has another address in that subnet,
//   3. the address from which packets to the first of `members` would leave,
//   4. this machine's only IPv4 address beside the loopback, or that of its default route.
// kInvalid: the message asks for `advertise=`.
Result<std::string> guess_own_host(uint16_t port, const std::vector<base::Address>& members,
                                   const std::string& earlier);

// Checks how this machine looks from another one, to find a node that told its cluster an address which only
// its own machine can reach. Asks the kernel's routing table and the resolver, and sends nothing to `target`.
// Blocks: for application threads only.

// Returns kInvalid, with the address to use instead, if `listen` is a loopback address and `target` is on
// another machine. Returns ok if that cannot be found out by `deadline`, too. Both must be complete
// addresses.
Status check_reachable_from(const std::string& target, const std::string& listen, Deadline deadline);

}  // namespace dqlite::raft::net
