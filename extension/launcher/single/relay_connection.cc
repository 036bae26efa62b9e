#include "extension/launcher/single/relay_connection.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

namespace dqlite::launcher {
namespace {

constexpr std::chrono::minutes kRelayHoldTimeout{2};
// Without this limit, the kernel would repeat its SYN at ever longer intervals, and no other address would be tried.
constexpr std::chrono::seconds kRelayConnectTimeout{4};
// The machine of a former holder may be dead, and would then never close its connections.
constexpr std::chrono::milliseconds kFormerHolderTimeout{3000};
// If this were shorter, the exit of a launcher would cut off more responses that pause.
constexpr std::chrono::seconds kPauseBetweenRequests{1};
constexpr int kRelayKeepAliveSeconds = 60;
// After this many system calls, the other connections have their turn.
constexpr int kRelayCallsPerTurn = 16;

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

}  // namespace

RelayConnection::RelayConnection(int epoll, int client, Deadline now)
    : epoll_(epoll), client_(client), accepted_at_(now) {
  configure_relayed_socket(client_);
  watch(EPOLL_CTL_ADD, client_);
}

RelayConnection::~RelayConnection() {
  ::close(client_);
  if (program_ >= 0) ::close(program_);
}

void RelayConnection::watch(int operation, int socket) const {
  epoll_event event{};
  event.events = EPOLLIN | EPOLLOUT | EPOLLET;
  event.data.fd = client_;
  ::epoll_ctl(epoll_, operation, socket, &event);
}

void RelayConnection::connect(const std::vector<TcpAddress>& addresses, Deadline now) {
  if (now >= attempted_at_ + kRelayConnectTimeout) abandon_attempt();
  if (program_ >= 0 || addresses.empty()) return;

  target_ = addresses[attempts_++ % addresses.size()];
  attempted_at_ = now;
  program_ = ::socket(target_.storage.ss_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (program_ < 0) return;

  configure_relayed_socket(program_);
  if (::connect(program_, target_.get(), target_.length) != 0 && errno != EINPROGRESS)
    return abandon_attempt();
  source_ = TcpAddress::local_end(program_);
  watch(EPOLL_CTL_ADD, program_);
}

void RelayConnection::abandon_attempt() {
  if (is_held() && program_ >= 0) ::close(std::exchange(program_, -1));
}

void RelayConnection::finish_attempt() {
  const int events = ready_events_of(program_);
  if ((events & (POLLERR | POLLHUP)) != 0) return abandon_attempt();
  is_established_ = (events & POLLOUT) != 0;
}

bool RelayConnection::handle_event(Deadline now) {
  if (is_held() && program_ >= 0) finish_attempt();
  if (is_held()) return (ready_events_of(client_) & (POLLERR | POLLHUP)) == 0;

  transfer(request_, client_, program_, response_, now);
  transfer(response_, program_, client_, request_, now);

  // If a peer no longer reads, its last bytes are still delivered, such as the error for an upload that is too large.
  if (request_.state == Flow::State::kSourceFailed || response_.state == Flow::State::kSourceFailed)
    return false;
  return request_.state == Flow::State::kOpen || response_.state == Flow::State::kOpen;
}

void RelayConnection::transfer(Flow& flow, int source, int sink, const Flow& reverse, Deadline now) {
  for (int calls = 0; flow.state == Flow::State::kOpen; calls++) {
    if (calls == kRelayCallsPerTurn) return watch(EPOLL_CTL_MOD, flow.begin < flow.end ? sink : source);

    if (flow.begin < flow.end) {
      const ssize_t sent = ::send(sink, &flow.buffer[flow.begin], flow.end - flow.begin, MSG_NOSIGNAL);
      if (sent < 0 && errno != EAGAIN) flow.state = Flow::State::kSinkFailed;
      if (sent < 0) return;

      flow.begin += static_cast<size_t>(sent);
      flow.active_at = now;
      continue;
    }

    const ssize_t received = ::recv(source, flow.buffer.data(), flow.buffer.size(), 0);
    if (received < 0 && errno == EAGAIN) return;

    if (received > 0) {
      flow.begin = 0;
      flow.end = static_cast<size_t>(received);
    } else if (received < 0 || reverse.state == Flow::State::kSinkFailed) {  // a reset is reported only once
      flow.state = Flow::State::kSourceFailed;
    } else {
      flow.state = Flow::State::kEnded;
      set_reset_on_close(sink, false);
      ::shutdown(sink, SHUT_WR);
    }
  }
}

void RelayConnection::handle_new_holder(Deadline now) {
  if (is_held()) {
    attempts_ = 0;
    return abandon_attempt();
  }

  // A client that keeps sending is never idle, so bytes that are not acknowledged must end the connection, too.
  set_socket_option(program_, IPPROTO_TCP, TCP_USER_TIMEOUT, static_cast<int>(kFormerHolderTimeout.count()));
  holder_changed_at_ = std::min(holder_changed_at_, now);
}

bool RelayConnection::has_timed_out(Deadline now) const {
  if (is_held()) return now >= accepted_at_ + kRelayHoldTimeout;

  const Deadline idle_since = std::max({holder_changed_at_, request_.active_at, response_.active_at});
  return now - kFormerHolderTimeout >= idle_since;
}

bool RelayConnection::is_between_requests(Deadline now) const {
  const bool has_responded = response_.active_at > request_.active_at && response_.begin == response_.end;
  return has_responded && now >= response_.active_at + kPauseBetweenRequests;
}

bool RelayConnection::is_connecting(const TcpAddress& from, const TcpAddress& to) const {
  return program_ >= 0 && source_ == from && target_ == to;
}

}  // namespace dqlite::launcher
