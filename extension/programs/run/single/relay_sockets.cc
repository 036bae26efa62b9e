#include "extension/programs/run/single/relay_sockets.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "codec/base/threads/thread.h"

namespace dqlite::launcher {
namespace {

constexpr std::chrono::seconds kHostLookupInterval{1};
// Without this limit, the kernel would repeat its SYN at ever longer intervals, and no other address would be tried.
constexpr std::chrono::seconds kRelayConnectTimeout{4};
constexpr int kRelayKeepAliveSeconds = 60;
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

OutgoingSocket::OutgoingSocket(const base::SocketAddress& target, Deadline now,
                               const std::optional<base::SocketAddress>& source)
    : socket_(::socket(target.family(), SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0)),
      began_at_(now),
      target_(target) {
  if (!socket_.is_open()) {
    error_ = errno;
    return;
  }

  // The kernel may choose the program's port as the source port, which must not keep the program from listening.
  set_socket_option(descriptor(), SOL_SOCKET, SO_REUSEADDR, 1);
  configure_relayed_socket(descriptor());
  if (source) {
    set_socket_option(descriptor(), IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1);
    if (::bind(descriptor(), source->get(), source->length) != 0) error_ = errno;
  }
  if (error_ == 0 && ::connect(descriptor(), target.get(), target.length) != 0 && errno != EINPROGRESS)
    error_ = errno;
  if (error_ == 0) source_ = base::SocketAddress::local_end(descriptor());

  // On the program's machine, such a socket would be its own peer, and return each request as the response.
  if (error_ == 0 && source_ == target) error_ = ECONNREFUSED;
  if (error_ != 0) socket_ = Descriptor();
}

int OutgoingSocket::connect_result(Deadline now) const {
  if (error_ != 0) return error_;

  const int events = ready_events_of(descriptor());
  if (events == POLLOUT) return 0;
  if (events == 0) return now < began_at_ + kRelayConnectTimeout ? EINPROGRESS : ETIMEDOUT;

  int error = 0;
  socklen_t size = sizeof error;
  ::getsockopt(descriptor(), SOL_SOCKET, SO_ERROR, &error, &size);
  return error != 0 ? error : ECONNRESET;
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
