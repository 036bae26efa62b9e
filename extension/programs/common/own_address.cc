#include "extension/programs/common/own_address.h"

#include <algorithm>

namespace dqlite::launcher {

base::Address host_with_port(const std::string& text, uint16_t default_port) {
  const std::string host = text.starts_with('[') ? text.substr(1, text.find(']') - 1) : text;
  return base::parse_host_and_port(text).value_or(base::Address{host, default_port});
}

bool has_address(const base::Address& host, bool (*matches)(const base::SocketAddress&)) {
  const Result<base::SocketAddresses> found = base::ask_resolver(host);
  return found && std::ranges::any_of(*found, matches);
}

}  // namespace dqlite::launcher
