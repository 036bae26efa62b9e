#include "extension/programs/run/single/relay_sockets.h"

#include <linux/sockios.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <system_error>
#include <utility>

#include "codec/base/threads/thread.h"

namespace dqlite::launcher {
namespace {

constexpr std::chrono::seconds kHostLookupInterval{1};
// Without this limit, the kernel would repeat its SYN at ever longer intervals, and no other address would be tried.
constexpr std::chrono::seconds kRelayConnectTimeout{4};
constexpr int kRelayKeepAliveSeconds = 60;
constexpr int kLargeWindowBytes = 8 << 20;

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
      addresses.back() = without_ipv4_mapping(addresses.back());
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

// The addresses are reserved for documentation. Connecting a UDP socket sends nothing.
std::optional<TcpAddress> TcpAddress::routed_source(int family) {
  std::optional<TcpAddress> source;
  const int socket = ::socket(family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  for (const TcpAddress& far : numeric_tcp_addresses({family == AF_INET ? "192.0.2.1" : "2001:db8::1", 9})) {
    if (::connect(socket, far.get(), far.length) == 0) source = local_end(socket);
  }
  if (socket >= 0) ::close(socket);
  return source;
}

// Both families have the port in the same place.
uint16_t TcpAddress::port() const {
  sockaddr_in either{};
  std::memcpy(&either, &storage, sizeof either);
  return ntohs(either.sin_port);
}

TcpAddress TcpAddress::with_port(uint16_t port) const {
  sockaddr_in either{};
  std::memcpy(&either, &storage, sizeof either);
  either.sin_port = htons(port);

  TcpAddress address = *this;
  std::memcpy(&address.storage, &either, sizeof either);
  return address;
}

TcpAddress TcpAddress::wildcard() const {
  TcpAddress address{.length = length};
  address.storage.ss_family = storage.ss_family;
  return address;
}

HostAndPort TcpAddress::numeric() const {
  std::array<char, NI_MAXHOST> host{};
  ::getnameinfo(get(), length, host.data(), host.size(), nullptr, 0, NI_NUMERICHOST);
  return {host.data(), port()};
}

// Only a local address can be both ends of a route. bind() alone would accept any address with ip_nonlocal_bind. Connecting a
// UDP socket sends nothing.
bool TcpAddress::is_local() const {
  const HostAndPort address = numeric();
  if (address.is_loopback() || address.is_wildcard()) return true;

  const int socket = ::socket(storage.ss_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (socket < 0) return false;

  // IPv4 would not choose a secondary address as the source. IPv6 would, but does not check a bound source.
  if (storage.ss_family == AF_INET) {
    for (const TcpAddress& source : numeric_tcp_addresses({address.host, 0}))
      (void)::bind(socket, source.get(), source.length);
  }
  const bool is_source =
      ::connect(socket, get(), length) == 0 && local_end(socket).numeric().host == address.host;
  ::close(socket);
  return is_source;
}

bool TcpAddress::leads_to(const TcpAddress& listener) const {
  const HostAndPort bound = listener.numeric();
  if (!bound.is_wildcard()) return *this == listener;

  const bool has_family = listener.storage.ss_family == AF_INET6 || storage.ss_family == AF_INET;
  return has_family && bound.port == numeric().port && is_local();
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

void set_reset_on_close(int socket, bool resets) {
  const linger value{resets ? 1 : 0, 0};
  ::setsockopt(socket, SOL_SOCKET, SO_LINGER, &value, sizeof value);
}

void configure_relayed_socket(int socket) {
  set_socket_option(socket, IPPROTO_TCP, TCP_NODELAY, 1);
  set_socket_option(socket, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_socket_option(socket, IPPROTO_TCP, TCP_KEEPIDLE, kRelayKeepAliveSeconds);
  set_reset_on_close(socket, true);
}

// Unlike SO_RCVBUF, the low-water mark is limited by tcp_rmem, and not by the much lower rmem_max. The buffer keeps its size afterwards.
void enlarge_receive_buffer(int socket) {
  set_socket_option(socket, SOL_SOCKET, SO_RCVLOWAT, kLargeWindowBytes);
  set_socket_option(socket, SOL_SOCKET, SO_RCVLOWAT, 1);
}

size_t unread_bytes(int socket) {
  int count = 0;
  return ::ioctl(socket, SIOCINQ, &count) == 0 ? static_cast<size_t>(count) : 0;
}

bool has_undelivered_bytes(int socket) {
  int count = 0;
  if (::ioctl(socket, SIOCOUTQ, &count) != 0 || count == 0) return false;

  tcp_info info{};
  socklen_t size = sizeof info;
  return ::getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 && info.tcpi_state != TCP_CLOSE;
}

int ready_events_of(int socket) {
  pollfd watched{socket, POLLOUT, 0};
  ::poll(&watched, 1, 0);
  return watched.revents;
}

void watch_socket(int epoll, int socket, uint32_t events, int key) {
  epoll_event event{};
  event.events = events;
  event.data.fd = key;
  if (::epoll_ctl(epoll, EPOLL_CTL_ADD, socket, &event) != 0)
    ::epoll_ctl(epoll, EPOLL_CTL_MOD, socket, &event);
}

OutgoingSocket::OutgoingSocket(const TcpAddress& target, Deadline now,
                               const std::optional<TcpAddress>& source)
    : socket_(::socket(target.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)),
      began_at_(now),
      target_(target) {
  if (socket_ < 0) {
    error_ = errno;
    return;
  }

  // The kernel may choose the program's port as the source port, which must not keep the program from listening.
  set_socket_option(socket_, SOL_SOCKET, SO_REUSEADDR, 1);
  configure_relayed_socket(socket_);
  if (source) {
    set_socket_option(socket_, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1);
    if (::bind(socket_, source->get(), source->length) != 0) error_ = errno;
  }
  if (error_ == 0 && ::connect(socket_, target.get(), target.length) != 0 && errno != EINPROGRESS)
    error_ = errno;
  if (error_ == 0) source_ = TcpAddress::local_end(socket_);

  // On the program's machine, such a socket would be its own peer, and return each request as the response.
  if (error_ == 0 && source_ == target) error_ = ECONNREFUSED;
  if (error_ != 0) ::close(std::exchange(socket_, -1));
}

OutgoingSocket::OutgoingSocket(OutgoingSocket&& other) noexcept
    : socket_(std::exchange(other.socket_, -1)),
      error_(other.error_),
      began_at_(other.began_at_),
      source_(other.source_),
      target_(other.target_) {}

OutgoingSocket::~OutgoingSocket() {
  if (socket_ >= 0) ::close(socket_);
}

int OutgoingSocket::connect_result(Deadline now) const {
  if (error_ != 0) return error_;

  const int events = ready_events_of(socket_);
  if (events == POLLOUT) return 0;
  if (events == 0) return now < began_at_ + kRelayConnectTimeout ? EINPROGRESS : ETIMEDOUT;

  int error = 0;
  socklen_t size = sizeof error;
  ::getsockopt(socket_, SOL_SOCKET, SO_ERROR, &error, &size);
  return error != 0 ? error : ECONNRESET;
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
