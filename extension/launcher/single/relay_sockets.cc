#include "extension/launcher/single/relay_sockets.h"

#include <netdb.h>
#include <netinet/in.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <system_error>
#include <utility>

#include "codec/base/thread.h"

namespace dqlite::launcher {
namespace {

constexpr std::chrono::seconds kHostLookupInterval{1};

TcpAddress without_ipv4_mapping(const TcpAddress& address) {
  sockaddr_in6 ipv6{};
  std::memcpy(&ipv6, &address.storage, sizeof ipv6);
  if (ipv6.sin6_family != AF_INET6 || !IN6_IS_ADDR_V4MAPPED(&ipv6.sin6_addr)) return address;

  sockaddr_in ipv4{};
  ipv4.sin_family = AF_INET;
  ipv4.sin_port = ipv6.sin6_port;
  std::memcpy(&ipv4.sin_addr, &ipv6.sin6_addr.s6_addr[12], sizeof ipv4.sin_addr);

  TcpAddress plain{.length = sizeof ipv4};
  std::memcpy(&plain.storage, &ipv4, sizeof ipv4);
  return plain;
}

// Returns the IPv4 addresses first, because more programs and clients use them.
std::vector<TcpAddress> look_up_tcp_addresses(const HostAndPort& address, int flags) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = flags | AI_NUMERICSERV;
  addrinfo* found = nullptr;
  if (::getaddrinfo(address.host.c_str(), std::to_string(address.port).c_str(), &hints, &found) != 0)
    return {};

  std::vector<TcpAddress> addresses;
  for (const int family : {AF_INET, AF_INET6}) {
    for (const addrinfo* each = found; each != nullptr; each = each->ai_next) {
      if (each->ai_family != family) continue;
      addresses.push_back({.length = each->ai_addrlen});
      std::memcpy(&addresses.back().storage, each->ai_addr, each->ai_addrlen);
    }
  }
  ::freeaddrinfo(found);
  return addresses;
}

}  // namespace

TcpAddress TcpAddress::local_end(int socket) {
  TcpAddress address;
  ::getsockname(socket, reinterpret_cast<sockaddr*>(&address.storage), &address.length);
  return without_ipv4_mapping(address);
}

TcpAddress TcpAddress::remote_end(int socket) {
  TcpAddress address;
  ::getpeername(socket, reinterpret_cast<sockaddr*>(&address.storage), &address.length);
  return without_ipv4_mapping(address);
}

bool TcpAddress::operator==(const TcpAddress& other) const {
  return length == other.length && std::memcmp(&storage, &other.storage, length) == 0;
}

std::vector<TcpAddress> numeric_tcp_addresses(const HostAndPort& address) {
  if (!address.host.empty()) return look_up_tcp_addresses(address, AI_NUMERICHOST);

  std::vector<TcpAddress> wildcards = look_up_tcp_addresses({"::", address.port}, AI_NUMERICHOST);
  for (const TcpAddress& ipv4 : look_up_tcp_addresses({"0.0.0.0", address.port}, AI_NUMERICHOST))
    wildcards.push_back(ipv4);
  return wildcards;
}

int bind_tcp_socket(const std::vector<TcpAddress>& addresses) {
  for (const TcpAddress& address : addresses) {
    const int socket = ::socket(address.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (socket < 0) continue;

    set_socket_option(socket, SOL_SOCKET, SO_REUSEADDR, 1);
    if (address.storage.ss_family == AF_INET6) set_socket_option(socket, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    if (::bind(socket, address.get(), address.length) == 0) return socket;

    const int error = errno;
    ::close(socket);
    errno = error;
    if (error != EADDRNOTAVAIL) break;
  }
  return -1;
}

void set_socket_option(int socket, int level, int option, int value) {
  ::setsockopt(socket, level, option, &value, sizeof value);
}

HostLookup::HostLookup(HostAndPort address) {
  if (!address.is_set()) return;

  addresses_ = numeric_tcp_addresses(address);
  if (addresses_.empty()) name_ = std::move(address);
  refresh();
}

const std::vector<TcpAddress>& HostLookup::addresses() {
  if (pending_ && pending_->is_complete) {
    if (!pending_->addresses.empty()) addresses_ = std::move(pending_->addresses);
    pending_.reset();
  }
  return addresses_;
}

void HostLookup::refresh() {
  if (!name_.is_set() || pending_ || Clock::now() < next_lookup_at_) return;

  next_lookup_at_ = Clock::now() + kHostLookupInterval;
  pending_ = std::make_shared<Answer>();
  try {
    base::start_thread("dqlite-lookup", [answer = pending_, name = name_] {
      answer->addresses = look_up_tcp_addresses(name, 0);
      answer->is_complete = true;
    }).detach();
  } catch (const std::system_error&) {
    pending_.reset();
  }
}

}  // namespace dqlite::launcher
