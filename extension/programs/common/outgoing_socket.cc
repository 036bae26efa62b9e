#include "extension/programs/common/outgoing_socket.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>

#include <cerrno>

namespace dqlite::launcher {
namespace {

// Without this limit, the kernel would repeat its SYN at ever longer intervals, and no other address would be tried.
constexpr std::chrono::seconds kRelayConnectTimeout{4};
constexpr int kRelayKeepAliveSeconds = 60;

}  // namespace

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

int ready_events_of(int socket) {
  pollfd watched{socket, POLLOUT, 0};
  ::poll(&watched, 1, 0);
  return watched.revents;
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

}  // namespace dqlite::launcher
