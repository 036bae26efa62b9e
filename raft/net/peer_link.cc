#include "raft/net/peer_link.h"

#include <algorithm>
#include <utility>

#include "codec/base/net/socket_address.h"

namespace dqlite::raft::net {

namespace {

constexpr uint64_t kFirstBackoffMs = 20;
constexpr uint64_t kMaxBackoffMs = 1000;
constexpr uint64_t kHelloTimeoutMs = 3000;
constexpr uint64_t kPingIntervalMs = 1000;
constexpr uint64_t kSilenceMs = 5000;  // a connection without a pong or a byte taken for so long is dead
constexpr size_t kMaxQueuedBytes = 64 << 20;

}  // namespace

PeerLink::PeerLink(Context& context, PeerLinkDelegate& delegate, NodeId peer, base::Address address)
    : context_(context), delegate_(delegate), peer_(peer), address_(std::move(address)) {}

PeerLink::~PeerLink() {
  close();
}

void PeerLink::close() {
  if (connection_ != nullptr) connection_->close();
  connection_ = nullptr;
  state_ = State::kClosed;
}

bool PeerLink::send(Bytes frame) {
  if (state_ == State::kIdle) begin();
  if (!accepts()) return false;
  const size_t queued = state_ == State::kReady ? connection_->queued_bytes() : queue_bytes_;
  // A single message that is larger than the limit must be able to leave, alone.
  if (queued > 0 && queued + frame.size() > kMaxQueuedBytes) return false;
  if (state_ == State::kReady) {
    connection_->send(std::move(frame));
  } else {
    queue_bytes_ += frame.size();
    queue_.push_back(std::move(frame));
  }
  return true;
}

void PeerLink::wake() {
  if (state_ != State::kIdle && state_ != State::kWaiting) return;
  backoff_ms_ = 0;
  begin();
}

bool PeerLink::has_name() const {
  return !base::numeric_socket_address(address_);
}

void PeerLink::hello_came_from(const std::string& host) {
  if (!has_name()) return wake();

  // Behind NAT the source accepts no connection. So it comes first only if the previous source was the right address.
  const base::Address source{host, address_.port};
  const bool was_found = !found_at_.host.empty();
  const bool has_moved = was_found && hello_source_ == found_at_ && source != found_at_;
  hello_source_ = source;

  if (has_moved || (was_found && !is_ready())) {
    const base::Address target = has_moved ? source : found_at_;
    const bool dials_elsewhere = connection_ != nullptr && connection_->remote_address() != target;
    if (dials_elsewhere && (has_moved || !dials_address_ || connection_->is_resolving())) lose(Status::ok());
    if (connection_ == nullptr) fallbacks_ = {target};
  }
  wake();
}

void PeerLink::set_address(const base::Address& address) {
  if (address == address_) return;
  address_ = address;
  attempts_ = 0;
  backoff_ms_ = 0;
  last_failure_ = Status::ok();  // it concerned another address
  if (connection_ != nullptr)
    lose({Code::kIo, "member " + std::to_string(peer_) + " moved to " + address.text()});
  if (state_ == State::kWaiting) state_ = State::kIdle;
  found_at_ = tried_at_ = connected_at_ = hello_source_ = reported_at_ = {};
  fallbacks_.clear();
  lookup_failure_ = Status::ok();
}

bool PeerLink::has_shown_older_key() const {
  return (state_ == State::kIdle || state_ == State::kReady) &&
         shown_generation_ != context_.security.keyring->generation();
}

void PeerLink::renew() {
  if (state_ == State::kReady) {
    lose(Status::ok());
    state_ = State::kIdle;
  }
  if (state_ == State::kIdle) begin();
}

void PeerLink::begin() {
  if (context_.security.keyring) offered_generation_ = context_.security.keyring->generation();
  state_ = State::kAwaitingHello;
  dials_address_ = fallbacks_.empty();
  if (dials_address_) {
    connection_ = Connection::connect(context_, *this, address_, attempts_++);
  } else {
    connection_ = Connection::connect(context_, *this, fallbacks_.front(), 0);
    fallbacks_.pop_front();
  }
}

void PeerLink::plan_next_attempt(const Connection& failed, const Status& why) {
  const bool was_resolved = !failed.remote_address().host.empty();
  if (was_resolved && dials_address_) tried_at_ = failed.remote_address();
  if (!has_name()) return;

  if (is_ready()) {
    fallbacks_ = {found_at_};
  } else if (dials_address_) {
    lookup_failure_ = was_resolved ? Status::ok() : why;
    // A name that resolves is newer than the address at which the member was last found.
    for (const base::Address& each :
         {was_resolved ? base::Address() : found_at_, hello_source_, reported_at_}) {
      const bool is_untried = each != failed.remote_address() && !std::ranges::contains(fallbacks_, each);
      if (!each.host.empty() && is_untried) fallbacks_.push_back(each);
    }
  }
}

std::vector<base::Address> PeerLink::lost_at() const {
  const Code code = last_failure_.code();
  if (code != Code::kIo && code != Code::kTimeout && code != Code::kNoQuorum) return {};
  std::vector<base::Address> addresses;
  if (!found_at_.host.empty()) addresses.push_back(found_at_);
  if (!tried_at_.host.empty() && tried_at_ != found_at_) addresses.push_back(tried_at_);
  return addresses;
}

void PeerLink::lose(const Status& why) {
  const bool was_ready = state_ == State::kReady;
  if (connection_ != nullptr) {
    plan_next_attempt(*connection_, why);
    connection_->close();
  }
  connection_ = nullptr;
  queue_.clear();
  queue_bytes_ = 0;
  last_failure_ = why;
  state_ = State::kWaiting;
  backoff_ms_ = was_ready ? kFirstBackoffMs : std::clamp(backoff_ms_ * 2, kFirstBackoffMs, kMaxBackoffMs);
  retry_at_ms_ = uv_now(context_.loop) + backoff_ms_;
  delegate_.link_lost(peer_);
}

void PeerLink::on_connected(Connection& connection) {
  connected_at_ = connection.remote_address();
  context_.mtu_probes.watch(connected_at_, uv_now(context_.loop));
  connection.send(encode(delegate_.hello_for(peer_)));
}

void PeerLink::on_frame(Connection&, const Frame& frame) {
  if (state_ == State::kAwaitingHello) return handle_hello_answer(frame);
  if (frame.type == FrameType::kRefusal) {
    Result<Refusal> refusal = decode<Refusal>(frame.body);
    return lose(refusal ? refusal->reason : refusal.status());
  }
  if (frame.type == FrameType::kPong && !decode_lag_reply(frame.body)) {
    const Result<Pong> pong = decode<Pong>(frame.body);
    has_leader_ = pong.is_ok() && pong->has_leader;
  }
  delegate_.link_frame(peer_, frame);
}

void PeerLink::handle_hello_answer(const Frame& frame) {
  if (frame.type == FrameType::kRefusal) {
    Result<Refusal> refusal = decode<Refusal>(frame.body);
    return lose(refusal ? refusal->reason.in(address_.text()) : refusal.status());
  }
  if (frame.type != FrameType::kHelloAck) {
    return lose({Code::kCorrupt, address_.text() + ": received an unexpected reply to the handshake"});
  }
  Result<HelloAck> ack = decode_hello_ack(frame.body);
  // Another user may have taken the port of a member that is down, and would be sent its data.
  Status checked = ack ? connection_->check_user() : ack.status();
  if (checked) checked = delegate_.check_ack(peer_, ack->hello);
  if (!checked) return lose(checked.in(address_.text()));
  become_ready();
}

void PeerLink::become_ready() {
  state_ = State::kReady;
  if (dials_address_) attempts_--;  // the next attempt takes the same one of a name's addresses
  backoff_ms_ = 0;
  last_failure_ = lookup_failure_ = Status::ok();
  found_at_ = connection_->remote_address();
  shown_generation_ = offered_generation_;
  delegate_.note_key(peer_, connection_->peer());
  connection_->set_max_body(kMaxFrameBody);
  progress_ms_ = uv_now(context_.loop);
  next_ping_ms_ = progress_ms_ + kPingIntervalMs;
  for (Bytes& frame : queue_) connection_->send(std::move(frame));
  queue_.clear();
  queue_bytes_ = 0;
}

void PeerLink::on_closed(Connection& connection, const Status& why) {
  plan_next_attempt(connection, why);
  connection_ = nullptr;
  lose(why);
}

void PeerLink::tick(uint64_t now_ms) {
  switch (state_) {
    case State::kIdle:
    case State::kClosed:
      break;
    case State::kAwaitingHello:
      if (!connection_->is_resolving() && now_ms >= connection_->began_ms() + kHelloTimeoutMs)
        lose({Code::kTimeout, address_.text() + " is not responding"});
      break;
    case State::kReady:
      check_silence(now_ms);
      break;
    case State::kWaiting:
      if (now_ms >= retry_at_ms_) state_ = State::kIdle;
      break;
  }
}

// A machine that vanished sends no reset; TCP alone would take minutes to notice.
void PeerLink::check_silence(uint64_t now_ms) {
  const uint64_t received = connection_->received_bytes();
  const size_t queued = connection_->queued_bytes();
  if (received != progress_received_ || queued < progress_queued_) progress_ms_ = now_ms;
  progress_received_ = received;
  progress_queued_ = queued;
  if (now_ms >= progress_ms_ + kSilenceMs)
    return lose({Code::kTimeout, address_.text() + " stopped responding"});
  if (now_ms >= next_ping_ms_) {
    next_ping_ms_ = now_ms + kPingIntervalMs;
    connection_->send(encode_empty(FrameType::kPing));
    context_.mtu_probes.watch(connected_at_, now_ms);
  }
}

}  // namespace dqlite::raft::net
