#include "extension/programs/run/single/relay_connection.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "codec/base/net/socket_address.h"
#include "codec/checksum.h"
#include "codec/fields.h"

namespace dqlite::launcher {
namespace {

constexpr std::chrono::milliseconds kRelayHoldTimeout = std::chrono::minutes(2);
// The machine of a former holder may be dead, and would then never close its connections.
constexpr std::chrono::milliseconds kFormerHolderTimeout{3000};
constexpr int kFormerHolderKeepAlives = 3;
// During an exit, a client gets this long to close its side after the end of the response.
constexpr std::chrono::seconds kClientCloseTime{1};
// This relay may learn of a new holder this much later than the former holder's relay.
constexpr std::chrono::seconds kRouteDelay{2};
// The release that lists a returned connection may take three seconds, and then reaches this relay with its next route.
constexpr std::chrono::milliseconds kReturnListTimeout{4000};
// A forwarder sends its request when its own side of the handshake is complete. If this were shorter than its timeout, that request
// could be lost.
constexpr std::chrono::seconds kClientHandshakeTimeout = 2 * kTargetHandshakeTimeout;
// After this many system calls, the other connections have their turn.
constexpr int kRelayCallsPerTurn = 16;

uint64_t connection_id(const base::SocketAddress& client, const base::SocketAddress& server) {
  return codec::checksum(write_fields(client.numeric(), server.numeric()));
}

}  // namespace

RelayConnection::RelayConnection(int epoll, int client, Deadline now)
    : epoll_(epoll), client_(client), accepted_at_(now), traffic_(now) {
  configure_relayed_socket(client_);
  watch(client_);
}

RelayConnection::~RelayConnection() {
  ::close(client_);
}

void RelayConnection::watch(int socket) const {
  watch_socket(epoll_, socket, EPOLLIN | EPOLLOUT | EPOLLET, client_);
}

void RelayConnection::begin_handshake(SharedKeyring keyring, ByteView first_bytes) {
  is_in_handshake_ = true;
  client_stream_.accept(std::move(keyring), base::SocketAddress::remote_end(client_), first_bytes);
}

// Returns false if the connection has ended.
bool RelayConnection::continue_handshake() {
  const int error = client_stream_.continue_handshake(client_);
  is_in_handshake_ = error != 0;
  return error == 0 || error == EINPROGRESS;
}

// --- reaching the program ---

void RelayConnection::connect(TargetSocket attempt, const ForwardRoute& route,
                              std::shared_ptr<RelayBarrier> barrier) {
  barrier_ = std::move(barrier);
  // After a switchover, the former holder's relay takes a shared port back from its program.
  may_be_held_by_target_ = route.target.may_be_relay || (route.is_program_stopping && !route.target.is_local);
  request_.is_repeatable = may_be_held_by_target_;

  watch(attempt.descriptor());
  target_.emplace(std::move(attempt));
}

std::optional<Deadline> RelayConnection::finish_attempt(Deadline now) {
  if (is_established_ || !target_) return std::nullopt;

  const int error = target_->continue_attempt(now);
  is_established_ = error == 0;
  if (error == 0 || error == EINPROGRESS) return std::nullopt;

  const Deadline began_at = target_->began_at();
  target_.reset();
  return began_at;
}

// Returns false if the connection has ended.
bool RelayConnection::check_first_response(int target, Deadline now) {
  if (awaits_return_until_) return request_.is_repeatable && now < awaits_return_until_;

  char first = 0;
  const ssize_t size = stream_of(target).receive(target, {&first, 1}, MSG_PEEK);
  if (size < 0 && errno == EAGAIN) return true;

  // A send may have taken the error of the reset.
  const bool is_reset = size < 0 || (size == 0 && request_.state == Flow::State::kSinkFailed);
  if (is_reset) {
    awaits_return_until_ = now + kReturnListTimeout;
    return request_.is_repeatable;
  }

  // After a change of the holder, this response comes from the successor.
  if (std::exchange(holder_changed_at_, Deadline::max()) != Deadline::max()) {
    set_socket_option(target, IPPROTO_TCP, TCP_USER_TIMEOUT, 0);
    configure_relayed_socket(target);
  }
  may_reach_successor_ = false;
  may_be_held_by_target_ = false;
  target_responded_at_ = now;
  request_.is_repeatable = false;
  return true;
}

// Returns false if the beginning of the request is lost.
bool RelayConnection::hold_again() {
  if (!request_.is_repeatable) return false;

  target_.reset();
  awaits_return_until_.reset();
  is_established_ = false;
  holder_changed_at_ = Deadline::max();
  may_reach_successor_ = false;
  request_.state = Flow::State::kOpen;
  request_.has_read_end = false;
  request_.begin = 0;
  return true;
}

bool RelayConnection::take_back(const std::vector<uint64_t>& returned) {
  if (is_held() || !may_be_held_by_target_ || !target_) return false;
  return std::ranges::binary_search(returned, connection_id(target_->source(), target_->target())) &&
         hold_again();
}

uint64_t RelayConnection::give_back() const {
  return connection_id(base::SocketAddress::remote_end(client_), base::SocketAddress::local_end(client_));
}

// --- passing bytes on ---

bool RelayConnection::handle_event(Deadline now) {
  if (is_in_handshake_) return continue_handshake();

  const int target = target_ ? target_->descriptor() : -1;
  if (is_established_ && may_be_held_by_target_ && !check_first_response(target, now)) return false;
  if (is_held()) return (ready_events_of(client_) & (POLLERR | POLLHUP)) == 0;
  if (awaits_return_until_) return true;

  if (!has_finished()) {
    transfer(request_, client_, target, response_, now);
    has_client_ended_first_ |= request_.state == Flow::State::kEnded && response_.state == Flow::State::kOpen;
    if (!may_be_held_by_target_) transfer(response_, target, client_, request_, now);
    if (!has_finished()) return true;

    set_socket_option(client_, IPPROTO_TCP, TCP_USER_TIMEOUT, static_cast<int>(kRelayHoldTimeout.count()));
  }
  return undelivered_bytes(client_) != 0;
}

// If a peer no longer reads, its last bytes are still passed on, such as the error for an upload that is too large.
bool RelayConnection::has_finished() const {
  if (request_.state == Flow::State::kSourceFailed || response_.state == Flow::State::kSourceFailed)
    return true;
  return request_.state != Flow::State::kOpen && response_.state != Flow::State::kOpen;
}

void RelayConnection::transfer(Flow& flow, int source, int sink, const Flow& reverse, Deadline now) {
  for (int calls = 0; flow.state == Flow::State::kOpen; calls++) {
    if (&flow == &response_ && is_awaiting_files()) return;

    if (flow.has_read_end) {
      if (stream_of(sink).end(sink)) {
        flow.state = Flow::State::kEnded;
      } else if (errno != EAGAIN) {
        flow.state = Flow::State::kSinkFailed;
      }
      return;
    }
    // The source's socket would report no event for the bytes that its stream has already decrypted.
    if (calls == kRelayCallsPerTurn) return watch(sink);

    if (flow.begin < flow.end) {
      const ssize_t sent = stream_of(sink).send(sink, {&flow.buffer[flow.begin], flow.end - flow.begin});
      if (sent < 0 && errno != EAGAIN) flow.state = Flow::State::kSinkFailed;
      if (sent < 0) return;

      flow.begin += static_cast<size_t>(sent);
      flow.active_at = now;
      continue;
    }

    if (flow.end == flow.buffer.size()) flow.is_repeatable = false;
    if (!flow.is_repeatable) flow.begin = flow.end = 0;

    const ssize_t size = stream_of(source).receive(source, std::span(flow.buffer).subspan(flow.end));
    if (size < 0 && errno == EAGAIN) return;
    receive(flow, source, reverse, size, now);
  }
}

// Takes the result of recv().
void RelayConnection::receive(Flow& flow, int source, const Flow& reverse, ssize_t size, Deadline now) {
  // A reset is reported only once.
  if (size < 0 || (size == 0 && reverse.state == Flow::State::kSinkFailed)) {
    flow.state = Flow::State::kSourceFailed;
    return;
  }

  const std::string_view bytes(&flow.buffer[flow.end], static_cast<size_t>(size));
  if (&flow == &request_ && !bytes.empty()) {
    // A client that keeps asking would hold the exit. The program never sees this request, so the client can repeat it elsewhere.
    if (exit_began_at_ && traffic_.is_next_request(bytes)) {
      flow.state = Flow::State::kRefused;
      return;
    }
    traffic_.note_request(bytes, now);
  }

  flow.end += bytes.size();
  flow.has_read_end = bytes.empty();
  if (&flow != &response_) return;

  if (!bytes.empty()) traffic_.note_response(bytes, now);
  await_files(source, bytes.size(), now);
}

// --- waiting for the files ---

// Called when `size` bytes of the response have been read, or its end. A wait also covers what the kernel has received behind them.
void RelayConnection::await_files(int target, size_t size, Deadline now) {
  if (barrier_ == nullptr) return;
  if (size != 0 && size <= covered_bytes_) {
    covered_bytes_ -= size;
    return;
  }

  const bool is_bulk = size == response_.buffer.size();
  covered_bytes_ = is_bulk ? unread_bytes(target) : 0;
  if (barrier_->is_clear()) return;

  if (is_bulk && !std::exchange(has_large_window_, true)) enlarge_receive_buffer(target);
  wait_ = barrier_->begin_wait(client_);
  waits_since_ = now;
}

// Also returns true if the wait has failed, which ends the response.
bool RelayConnection::is_awaiting_files() {
  if (wait_ == nullptr) return false;
  if (wait_->state == RelayBarrier::Wait::State::kOpen) return true;

  const bool has_failed = wait_->state == RelayBarrier::Wait::State::kFailed;
  if (has_failed) response_.state = Flow::State::kSourceFailed;
  wait_.reset();
  return has_failed;
}

std::optional<Deadline> RelayConnection::awaits_files_since() const {
  if (wait_ == nullptr) return std::nullopt;
  return waits_since_;
}

// --- ending ---

void RelayConnection::handle_new_holder(Deadline now) {
  if (is_held() || !target_) return target_.reset();
  holder_changed_at_ = std::min(holder_changed_at_, now);

  // A former holder passes its held connections on to its successor, so they may stay idle for as long as its machine answers.
  // A response that has just arrived may already be the successor's.
  may_reach_successor_ |= may_be_held_by_target_ || now < target_responded_at_ + kRouteDelay;
  const int target = target_->descriptor();
  if (may_reach_successor_) {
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

bool RelayConnection::is_open_stream() const {
  return !is_held() && traffic_.is_stream() && response_.state == Flow::State::kOpen;
}

bool RelayConnection::is_unanswered_since(Deadline time, Deadline now) const {
  if (!target_ || target_->began_at() <= time) return false;
  return response_.state == Flow::State::kOpen && !has_finished() && traffic_.is_in_exchange(now);
}

// A client that reads slowly is not idle.
void RelayConnection::note_delivery(Deadline now) {
  const size_t buffered = response_.state == Flow::State::kOpen ? response_.end - response_.begin : 0;
  const size_t undelivered = buffered + undelivered_bytes(client_);
  if (undelivered != 0) delivering_at_ = now;
  traffic_.note_undelivered(undelivered, now);
}

bool RelayConnection::must_end(Deadline now) {
  const bool is_exiting = exit_began_at_.has_value();
  if (is_in_handshake_ && now >= accepted_at_ + kClientHandshakeTimeout) return true;
  if (is_held()) return now >= accepted_at_ + (is_exiting ? kFormerHolderTimeout : kRelayHoldTimeout);
  if (awaits_return_until_) return is_exiting;  // no further route will arrive
  if (wait_ != nullptr) return now >= waits_since_ + kRelayHoldTimeout;
  if (!is_exiting && holder_changed_at_ == Deadline::max()) return false;

  note_delivery(now);
  const Deadline idle_since =
      std::max({accepted_at_, delivering_at_, request_.active_at, response_.active_at});
  if (is_exiting) {
    const bool is_awaited = response_.state == Flow::State::kOpen ? traffic_.holds_exit(*exit_began_at_, now)
                                                                  : now < idle_since + kClientCloseTime;
    if (!is_awaited) return true;
  }
  return now - (may_reach_successor_ ? kRelayHoldTimeout : kFormerHolderTimeout) >=
         std::max(holder_changed_at_, idle_since);
}

uint16_t RelayConnection::port_in_time_wait() const {
  const bool has_ended = has_client_ended_first_ && response_.state == Flow::State::kEnded;
  return has_ended && target_ ? target_->source().port() : 0;
}

}  // namespace dqlite::launcher
