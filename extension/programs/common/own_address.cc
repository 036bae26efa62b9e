#include "extension/programs/common/own_address.h"

#include <sys/socket.h>
#include <unistd.h>

namespace dqlite::launcher {
namespace {

bool is_bindable(const addrinfo& address) {
  const int socket = ::socket(address.ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (socket < 0) return false;

  const bool is_bound = ::bind(socket, address.ai_addr, address.ai_addrlen) == 0;
  ::close(socket);
  return is_bound;
}

}  // namespace

HostAndPort host_with_port(const std::string& text, uint16_t default_port) {
  const std::string host = text.starts_with('[') ? text.substr(1, text.find(']') - 1) : text;
  return parse_host_and_port(text).value_or(HostAndPort{host, default_port});
}

bool has_address(const HostAndPort& host, bool (*matches)(const addrinfo&)) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  addrinfo* addresses = nullptr;
  if (::getaddrinfo(host.host.c_str(), std::to_string(host.port).c_str(), &hints, &addresses) != 0)
    return false;

  const addrinfo* each = addresses;
  while (each != nullptr && !matches(*each)) each = each->ai_next;
  const bool is_found = each != nullptr;
  ::freeaddrinfo(addresses);
  return is_found;
}

bool is_own_host(const std::string& host) {
  return has_address({host, 0}, is_bindable);
}

}  // namespace dqlite::launcher
