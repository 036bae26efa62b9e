#include "extension/programs/run/single/relay_sockets.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "codec/base/threads/thread.h"

namespace dqlite::launcher {
namespace {

constexpr std::chrono::seconds kHostLookupInterval{1};
constexpr int kLargeWindowBytes = 8 << 20;

// Returns the IPv4 addresses first, because more programs and clients use them.
base::SocketAddresses look_up_tcp_addresses(const base::Address& address, base::HostForm form) {
  const Result<base::SocketAddresses> found = base::ask_resolver(address, form);
  if (!found) return {};

  base::SocketAddresses addresses;
  for (const int family : {AF_INET, AF_INET6}) {
    for (const base::SocketAddress& each : *found) {
      if (each.family() == family) addresses.push_back(each.without_ipv4_mapping());
    }
  }
  return addresses;
}

}  // namespace

// The addresses are reserved for documentation, so only the default route leads to them.
std::optional<base::SocketAddress> routed_source(int family) {
  const base::Address far{family == AF_INET ? "192.0.2.1" : "2001:db8::1", 9};
  return base::source_towards(*base::numeric_socket_address(far));
}

bool leads_to(const base::SocketAddress& address, const base::SocketAddress& listener) {
  if (!listener.is_wildcard()) return address == listener;

  const bool has_family = listener.family() == AF_INET6 || address.family() == AF_INET;
  return has_family && listener.port() == address.port() && base::is_this_machine(address);
}

base::SocketAddresses numeric_tcp_addresses(const base::Address& address) {
  if (!address.host.empty()) return look_up_tcp_addresses(address, base::HostForm::kNumeric);
  return {*base::numeric_socket_address({"::", address.port}),
          *base::numeric_socket_address({"0.0.0.0", address.port})};
}

int bind_tcp_socket(const base::SocketAddresses& addresses) {
  for (const base::SocketAddress& address : addresses) {
    const int socket = ::socket(address.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (socket < 0) continue;

    set_socket_option(socket, SOL_SOCKET, SO_REUSEADDR, 1);
    if (address.family() == AF_INET6) set_socket_option(socket, IPPROTO_IPV6, IPV6_V6ONLY, 0);
    if (::bind(socket, address.get(), address.length) == 0) return socket;

    const int error = errno;
    ::close(socket);
    errno = error;
    if (error != EADDRNOTAVAIL) break;
  }
  return -1;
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

size_t undelivered_bytes(int socket) {
  int count = 0;
  if (::ioctl(socket, SIOCOUTQ, &count) != 0 || count == 0) return 0;

  tcp_info info{};
  socklen_t size = sizeof info;
  if (::getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &size) != 0 || info.tcpi_state == TCP_CLOSE)
    return 0;
  return static_cast<size_t>(count);
}

void watch_socket(int epoll, int socket, uint32_t events, int key) {
  epoll_event event{};
  event.events = events;
  event.data.fd = key;
  if (::epoll_ctl(epoll, EPOLL_CTL_ADD, socket, &event) != 0)
    ::epoll_ctl(epoll, EPOLL_CTL_MOD, socket, &event);
}

HostLookup::HostLookup(base::Address address) {
  if (!address.is_set()) return;

  addresses_ = numeric_tcp_addresses(address);
  if (addresses_.empty()) name_ = std::move(address);
  refresh();
}

const base::SocketAddresses& HostLookup::addresses() {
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
      answer->addresses = look_up_tcp_addresses(name, base::HostForm::kAny);
      answer->is_complete = true;
    }).detach();
  } catch (const std::system_error&) {
    pending_.reset();
  }
}

}  // namespace dqlite::launcher
