// Compares a host with the addresses of this machine. Calls block on the resolver.
#pragma once

#include <netdb.h>

#include <string>

#include "extension/programs/common/forward_route.h"

namespace dqlite::launcher {

// Reads HOST or [IPv6], each with or without a port.
HostAndPort host_with_port(const std::string& text, uint16_t default_port);
// True if the host resolves to an address for which `matches` is true.
bool has_address(const HostAndPort& host, bool (*matches)(const addrinfo&));
bool is_own_host(const std::string& host);

}  // namespace dqlite::launcher
