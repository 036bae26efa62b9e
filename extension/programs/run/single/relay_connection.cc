#include "extension/programs/run/single/relay_connection.h"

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
// The machine of a former holder may be dead, and would then never close its connections.
constexpr std::chrono::milliseconds kFormerHolderTimeout{3000};
constexpr int kFormerHolderKeepAlives = 3;
// If this were shorter, the exit of a launcher would cut off more responses that pause.
constexpr std::chrono::seconds kPauseBetweenRequests{1};
// After this many system calls, the other connections have their turn.
constexpr int kRelayCallsPerTurn = 16;

}  // namespace

RelayConnection::RelayConnection(int epoll, int client, Deadline now)
    : epoll_(epoll), client_(client), accepted_at_(now) {
  configure_relayed_socket(client_);
  watch(client_);
}

RelayConnection::~RelayConnection() {
  if (is_held()) ::send(client_, "", 1, MSG_OOB | MSG_NOSIGNAL);
  ::close(client_);
}

void RelayConnection::watch(int socket) const {
  watch_socket(epoll_, socket, EPOLLIN | EPOLLOUT | EPOLLET, client_);
}

void RelayConnection::connect(OutgoingSocket attempt, bool may_be_relay,
                              std::shared_ptr<base::FileBarrier> barrier) {
  barrier_ = std::move(barrier);
  may_be_held_by_target_ = may_be_relay;
  request_.is_repeatable = may_be_relay;
  if (may_be_relay) set_socket_option(attempt.descriptor(), SOL_SOCKET, SO_OOBINLINE, 1);

  watch(attempt.descriptor());
  target_.emplace(std::move(attempt));
}

std::optional<Deadline> RelayConnection::finish_attempt(Deadline now) {
  if (is_established_ || !target_) return std::nullopt;

  const int error = target_->connect_result(now);
  is_established_ = error == 0;
  if (error == 0 || error == EINPROGRESS) return std::nullopt;

  const Deadline began_at = target_->began_at();
  target_.reset();
  return began_at;
}

// Returns false if the connection has ended.
bool RelayConnection::check_first_response(int target) {
  char byte = 0;
  const ssize_t size = ::recv(target, &byte, 1, MSG_PEEK);
  if (size < 0) return errno == EAGAIN;
  if (size > 0 && ::sockatmark(target) == 1) return hold_again();

  // After a change of the holder, this response comes from the successor.
  if (std::exchange(holder_changed_at_, Deadline::max()) != Deadline::max()) {
    set_socket_option(target, IPPROTO_TCP, TCP_USER_TIMEOUT, 0);
    configure_relayed_socket(target);
  }
  may_be_held_by_target_ = false;
  request_.is_repeatable = false;
  set_socket_option(target, SOL_SOCKET, SO_OOBINLINE, 0);
  return true;
}

// Returns false if the beginning of the request is lost.
bool RelayConnection::hold_again() {
  if (!request_.is_repeatable) return false;

  target_.reset();
  is_established_ = false;
  holder_changed_at_ = Deadline::max();
  request_.state = Flow::State::kOpen;
  request_.begin = 0;
  return true;
}

bool RelayConnection::handle_event(Deadline now) {
  const int target = target_ ? target_->descriptor() : -1;
  if (is_established_ && may_be_held_by_target_ && !check_first_response(target)) return false;
  if (is_held()) return (ready_events_of(client_) & (POLLERR | POLLHUP)) == 0;

  transfer(request_, client_, target, response_, now);
  if (!may_be_held_by_target_) transfer(response_, target, client_, request_, now);

  // If a peer no longer reads, its last bytes are still delivered, such as the error for an upload that is too large.
  if (request_.state == Flow::State::kSourceFailed || response_.state == Flow::State::kSourceFailed)
    return false;
  return request_.state == Flow::State::kOpen || response_.state == Flow::State::kOpen;
}

// This blocks the relay, whose other responses would have to wait for the same files.
bool RelayConnection::may_pass_on(const Flow& flow) const {
  return &flow != &response_ || barrier_ == nullptr || barrier_->wait(kRelayHoldTimeout).is_ok();
}

void RelayConnection::transfer(Flow& flow, int source, int sink, const Flow& reverse, Deadline now) {
  for (int calls = 0; flow.state == Flow::State::kOpen; calls++) {
    if (calls == kRelayCallsPerTurn) return watch(flow.begin < flow.end ? sink : source);

    if (flow.begin < flow.end) {
      const ssize_t sent = ::send(sink, &flow.buffer[flow.begin], flow.end - flow.begin, MSG_NOSIGNAL);
      if (sent < 0 && errno != EAGAIN) flow.state = Flow::State::kSinkFailed;
      if (sent < 0) return;

      flow.begin += static_cast<size_t>(sent);
      flow.active_at = now;
      continue;
    }

    if (flow.end == flow.buffer.size()) flow.is_repeatable = false;
    if (!flow.is_repeatable) flow.begin = flow.end = 0;

    const ssize_t received = ::recv(source, &flow.buffer[flow.end], flow.buffer.size() - flow.end, 0);
    if (received < 0 && errno == EAGAIN) return;

    const bool has_failed = received < 0 || !may_pass_on(flow);
    if (!has_failed && received > 0) {
      flow.end += static_cast<size_t>(received);
    } else if (has_failed || reverse.state == Flow::State::kSinkFailed) {  // a reset is reported only once
      flow.state = Flow::State::kSourceFailed;
    } else {
      flow.state = Flow::State::kEnded;
      set_reset_on_close(sink, false);
      ::shutdown(sink, SHUT_WR);
    }
  }
}

void RelayConnection::handle_new_holder(Deadline now) {
  if (is_held() || !target_) return target_.reset();
  holder_changed_at_ = std::min(holder_changed_at_, now);

  // A former holder passes its held connections on to its successor, so they may stay idle for as long as its machine answers.
  const int target = target_->descriptor();
  if (may_be_held_by_target_) {
    set_socket_option(target, IPPROTO_TCP, TCP_KEEPINTVL, 1);
    set_socket_option(target, IPPROTO_TCP, TCP_KEEPIDLE, 1);

    // The timeout below would also end a large request that is acknowledged, but not read yet.
    tcp_info info{};
    socklen_t size = sizeof info;
    if (::getsockopt(target, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 && info.tcpi_unacked == 0)
      return set_socket_option(target, IPPROTO_TCP, TCP_KEEPCNT, kFormerHolderKeepAlives);
  }

  // A client that keeps sending is never idle, so bytes that are not acknowledged must end the connection, too.
  set_socket_option(target, IPPROTO_TCP, TCP_USER_TIMEOUT, static_cast<int>(kFormerHolderTimeout.count()));
}

bool RelayConnection::has_timed_out(Deadline now) const {
  if (is_held()) return now >= accepted_at_ + kRelayHoldTimeout;

  const Deadline idle_since = std::max({holder_changed_at_, request_.active_at, response_.active_at});
  if (may_be_held_by_target_) return now - kRelayHoldTimeout >= idle_since;
  return now - kFormerHolderTimeout >= idle_since;
}

bool RelayConnection::is_between_requests(Deadline now) const {
  const bool has_responded = response_.active_at > request_.active_at && response_.begin == response_.end;
  return has_responded && now >= response_.active_at + kPauseBetweenRequests;
}

}  // namespace dqlite::launcher
