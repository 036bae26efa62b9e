// What /proc says about the TCP sockets of this network namespace. The calls take a few milliseconds.
#pragma once

#include <map>
#include <optional>
#include <vector>

#include "codec/base/net/address.h"

namespace dqlite::launcher {

// Returns nothing without /proc.
std::optional<std::vector<base::Address>> listening_addresses();
// Returns the same addresses by the inodes of their sockets.
std::map<uint64_t, base::Address> listening_sockets();
// True if a connection from `client` waits in the backlog of a listener on `port`.
bool is_in_backlog(const base::Address& client, uint16_t port);

}  // namespace dqlite::launcher
