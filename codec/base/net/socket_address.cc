#include "codec/base/net/socket_address.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <netdb.h>
#include <netinet/in.h>

#include <array>
#include <cstring>
#include <memory>

#include "codec/base/io/descriptor_table.h"

namespace dqlite::base {
namespace {

// Returns the address as sockaddr_in or sockaddr_in6. It is copied, because a cast would break the rules of aliasing.
template <typename Form>
Form in_form(const SocketAddress& address) {
  Form form{};
  std::memcpy(&form, &address.storage, sizeof form);
  return form;
}

template <typename Form>
SocketAddress from_form(const Form& form) {
  SocketAddress address{.length = sizeof form};
  std::memcpy(&address.storage, &form, sizeof form);
  return address;
}

// Returns the local end of a UDP socket that is connected to `target`. Connecting such a socket only looks up the route.
std::optional<SocketAddress> route_source(const SocketAddress& target,
                                          const std::optional<SocketAddress>& preferred) {
  const int socket = open_socket(target.family(), SOCK_DGRAM);
  if (socket < 0) return std::nullopt;

  std::optional<SocketAddress> source;
  if (preferred) (void)::bind(socket, preferred->get(), preferred->length);
  if (::connect(socket, target.get(), target.length) == 0) source = SocketAddress::local_end(socket);
  close_descriptor(socket);
  return source;
}

}  // namespace

SocketAddress SocketAddress::local_end(int socket) {
  SocketAddress address;
  ::getsockname(socket, reinterpret_cast<sockaddr*>(&address.storage), &address.length);
  return address.without_ipv4_mapping();
}

SocketAddress SocketAddress::remote_end(int socket) {
  SocketAddress address;
  ::getpeername(socket, reinterpret_cast<sockaddr*>(&address.storage), &address.length);
  return address.without_ipv4_mapping();
}

SocketAddress SocketAddress::copy_of(const sockaddr& address) {
  SocketAddress copy;
  copy.length = address.sa_family == AF_INET6 ? sizeof(sockaddr_in6) : sizeof(sockaddr_in);
  std::memcpy(&copy.storage, &address, copy.length);
  return copy;
}

// Both families have the port in the same place.
uint16_t SocketAddress::port() const {
  return ntohs(in_form<sockaddr_in>(*this).sin_port);
}

Address SocketAddress::numeric() const {
  std::array<char, NI_MAXHOST> host{};
  ::getnameinfo(get(), length, host.data(), host.size(), nullptr, 0, NI_NUMERICHOST);
  return {host.data(), port()};
}

SocketAddress SocketAddress::with_port(uint16_t port) const {
  auto either = in_form<sockaddr_in>(*this);
  either.sin_port = htons(port);

  SocketAddress address = *this;
  std::memcpy(&address.storage, &either, sizeof either);
  return address;
}

SocketAddress SocketAddress::wildcard() const {
  SocketAddress address{.length = length};
  address.storage.ss_family = storage.ss_family;
  return address;
}

SocketAddress SocketAddress::without_ipv4_mapping() const {
  const auto ipv6 = in_form<sockaddr_in6>(*this);
  if (family() != AF_INET6 || !IN6_IS_ADDR_V4MAPPED(&ipv6.sin6_addr)) return *this;

  sockaddr_in ipv4{};
  ipv4.sin_family = AF_INET;
  ipv4.sin_port = ipv6.sin6_port;
  std::memcpy(&ipv4.sin_addr, &ipv6.sin6_addr.s6_addr[12], sizeof ipv4.sin_addr);
  return from_form(ipv4);
}

bool SocketAddress::is_loopback() const {
  if (family() == AF_INET) return ntohl(in_form<sockaddr_in>(*this).sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;

  const in6_addr host = in_form<sockaddr_in6>(*this).sin6_addr;
  return family() == AF_INET6 && IN6_IS_ADDR_LOOPBACK(&host);
}

bool SocketAddress::is_wildcard() const {
  if (family() == AF_INET) return in_form<sockaddr_in>(*this).sin_addr.s_addr == htonl(INADDR_ANY);

  const in6_addr host = in_form<sockaddr_in6>(*this).sin6_addr;
  return family() == AF_INET6 && IN6_IS_ADDR_UNSPECIFIED(&host);
}

bool SocketAddress::operator==(const SocketAddress& other) const {
  return length == other.length && std::memcmp(&storage, &other.storage, length) == 0;
}

std::optional<SocketAddress> numeric_socket_address(const Address& address) {
  sockaddr_in ipv4{};
  ipv4.sin_family = AF_INET;
  if (::inet_pton(AF_INET, address.host.c_str(), &ipv4.sin_addr) == 1)
    return from_form(ipv4).with_port(address.port);

  const size_t percent = address.host.find('%');
  sockaddr_in6 ipv6{};
  ipv6.sin6_family = AF_INET6;
  if (::inet_pton(AF_INET6, address.host.substr(0, percent).c_str(), &ipv6.sin6_addr) != 1)
    return std::nullopt;

  // An unknown zone is no error, because the address may name an interface of another member.
  if (percent != std::string::npos) ipv6.sin6_scope_id = ::if_nametoindex(&address.host[percent + 1]);
  return from_form(ipv6).with_port(address.port);
}

Result<SocketAddresses> ask_resolver(const Address& address, HostForm form) {
  addrinfo hints{};
  hints.ai_socktype = SOCK_STREAM;
  hints.ai_flags = form == HostForm::kNumeric ? AI_NUMERICHOST : 0;
  addrinfo* first = nullptr;
  const int code = ::getaddrinfo(address.host.c_str(), std::to_string(address.port).c_str(), &hints, &first);
  const std::unique_ptr<addrinfo, void (*)(addrinfo*)> found(first, ::freeaddrinfo);

  SocketAddresses addresses;
  for (const addrinfo* each = found.get(); each != nullptr; each = each->ai_next)
    addresses.push_back(SocketAddress::copy_of(*each->ai_addr));
  if (!addresses.empty()) return addresses;

  // This name always means the machine itself (RFC 6761, 6.3), also in a root directory without /etc/hosts.
  if (form == HostForm::kAny && address.host == "localhost")
    return SocketAddresses{*numeric_socket_address({"127.0.0.1", address.port})};
  return Status(Code::kInvalid, code != 0 ? ::gai_strerror(code) : "no address found");
}

Result<SocketAddresses> resolve_blocking(const Address& address) {
  if (const std::optional<SocketAddress> numeric = numeric_socket_address(address))
    return SocketAddresses{*numeric};

  Result<SocketAddresses> found = ask_resolver(address);
  if (found) return found;
  return Status(Code::kInvalid,
                "cannot resolve host name '" + address.host + "': " + found.status().message());
}

std::optional<SocketAddress> source_towards(const SocketAddress& target) {
  return route_source(target, std::nullopt);
}

// Only an address of this machine can be both ends of a route. bind() alone would accept any address with ip_nonlocal_bind=1.
bool is_this_machine(const SocketAddress& address) {
  const SocketAddress plain = address.without_ipv4_mapping();
  if (plain.is_loopback() || plain.is_wildcard()) return true;

  // IPv4 would not choose a secondary address as the source. IPv6 would, but does not check a bound source.
  std::optional<SocketAddress> preferred;
  if (plain.family() == AF_INET) preferred = plain.with_port(0);

  const std::optional<SocketAddress> source = route_source(plain, preferred);
  return source && source->numeric().host == plain.numeric().host;
}

// The socket never listens, so with SO_REUSEADDR it does not keep another process from listening.
bool can_bind(const SocketAddress& address) {
  const int socket = open_socket(address.family(), SOCK_STREAM);
  if (socket < 0) return false;

  const int on = 1;
  const bool is_bound = ::setsockopt(socket, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                        ::bind(socket, address.get(), address.length) == 0;
  close_descriptor(socket);
  return is_bound;
}

}  // namespace dqlite::base
