// Reads and looks up the hosts in the options of the programs. Any thread.
#pragma once

#include <string>

#include "codec/base/net/socket_address.h"

namespace dqlite::launcher {

// Reads HOST or [IPv6], each with or without a port.
base::Address host_with_port(const std::string& text, uint16_t default_port);
// True if the host resolves to an address for which `matches` is true. Blocks on the resolver.
bool has_address(const base::Address& host, bool (*matches)(const base::SocketAddress&));

}  // namespace dqlite::launcher
