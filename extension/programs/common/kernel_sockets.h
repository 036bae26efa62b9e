// What /proc says about the TCP sockets of this network namespace. The calls take a few milliseconds.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "extension/programs/common/forward_route.h"

namespace dqlite::launcher {

// Returns nothing without /proc.
std::optional<std::vector<HostAndPort>> listening_addresses();
// Returns the same addresses by the inodes of their sockets.
std::map<uint64_t, HostAndPort> listening_sockets();
// True if a connection from `client` waits in the backlog of a listener on `port`.
bool is_in_backlog(const HostAndPort& client, uint16_t port);

}  // namespace dqlite::launcher
