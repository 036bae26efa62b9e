#include "raft/net/transport.h"

#include <algorithm>
#include <utility>

#include "codec/base/log_queue.h"
#include "codec/client_response.h"

namespace dqlite::raft::net {
namespace {

constexpr size_t kMaxInbound = 1024;
constexpr uint64_t kReceivingIntervalMs = 50;
constexpr uint64_t kHeardMs = 2500;  // more than twice the interval at which members ping each other
constexpr uint64_t kRenewalIntervalMs = 1000;
// Unauthenticated peers must not fill the application's log: a refusal is noted this long after another one,
// and after itself.
constexpr uint64_t kNextRefusalMs = 1000;
constexpr uint64_t kSameRefusalMs = 60000;

constexpr uint64_t kHelloDeadlineMs = 10000;  // time to send a hello to a node without TLS
// Silence of a node without a cluster after its hello; a join is answered sooner.
constexpr uint64_t kUnauthenticatedIdleMs = 60000;
// Limits for answers that the other side does not read.
constexpr size_t kMaxUnreadUnauthenticated = 1 << 20;
constexpr size_t kMaxUnreadByMember = 64 << 20;

constexpr uint64_t kNotAuthorized = 23;  // SQLITE_AUTH, for clients

// Returns what tells somebody without TLS, in his own protocol, that this node wants it.
Bytes answer_to_plain_text(ByteView first_bytes) {
  if (is_http(first_bytes)) {
    constexpr std::string_view kAnswer =
        "HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\nthis "
        "port is encrypted; to serve HTTP on a separate port, set http=host:port in the "
        "node's URI\n";
    return {kAnswer.begin(), kAnswer.end()};
  }
  if (classify_first_word(first_bytes) == FirstWord::kUnknown) {
    return codec::encode_failure({kNotAuthorized,
                                  "TLS required: this cluster is encrypted; create a client key with "
                                  "dqlite_client_key() and connect with TLS"});
  }
  return encode(Refusal{{Code::kRefused,
                         "TLS required: this cluster is encrypted; open the node with tls= set to the same "
                         "key file as the other members"}});
}

bool is_over_loopback(const PeerLink& link) {
  sockaddr_storage address{};
  return numeric_socket_address(link.endpoint(), address) && is_loopback(address);
}

// Returns ok if there is a version that both sides know.
Status check_versions(const Hello& hello) {
  if (hello.min_version <= kMaxProtocolVersion && hello.max_version >= kMinProtocolVersion)
    return Status::ok();
  return {Code::kUnsupported, "unsupported protocol versions " + std::to_string(hello.min_version) + " to " +
                                  std::to_string(hello.max_version) + ": this node supports versions " +
                                  std::to_string(kMinProtocolVersion) + " to " +
                                  std::to_string(kMaxProtocolVersion) + "; upgrade the older node"};
}

}  // namespace

// A connection that somebody made to this node, from its first bytes on.
class Transport::Inbound final : public ConnectionOwner {
 public:
  Inbound(Transport& transport, ConnectionId id) : transport_(transport), id_(id) {}
  ~Inbound() override;

  void attach(Connection* connection, UnauthenticatedLimits::Pool pool) {
    connection_ = connection;
    pool_ = pool;
  }
  // May drop the connection, if the other side does not read.
  void send(Bytes frame);
  void close();
  // Sends the reason, and closes the connection.
  void refuse(const Status& reason);
  void tick(uint64_t now_ms);
  [[nodiscard]] ConnectionId id() const { return id_; }
  // 0: no hello yet, or a node without a cluster.
  [[nodiscard]] NodeId node_id() const { return hello_.node_id; }
  [[nodiscard]] const Hello& hello() const { return hello_; }
  [[nodiscard]] bool is_open() const { return connection_ != nullptr; }
  // Time of the newest frame, or part of one.
  [[nodiscard]] uint64_t arrived_ms() const { return arrived_ms_; }

 private:
  size_t bytes_wanted(Connection& connection) override;
  void on_handshake(Connection& connection, Clock::duration time, const Status& outcome) override;
  void on_first_bytes(Connection& connection, ByteView bytes) override;
  void on_frame(Connection& connection, const Frame& frame) override;
  void on_partial(Connection& connection, FrameType type) override;
  void on_closed(Connection& connection, const Status& why) override;

  void hand_over(ByteView first_bytes);
  void handle_hello(const Frame& frame);
  void handle_ping(const Frame& frame);
  void handle_member_frame(const Frame& frame);
  void handle_request(const Frame& frame);
  void handle_founding(const Frame& frame);
  void check_silence(uint64_t now_ms);

  Transport& transport_;
  const ConnectionId id_;
  Connection* connection_ = nullptr;
  UnauthenticatedLimits::Pool pool_ = UnauthenticatedLimits::Pool::kUnknown;
  bool hello_received_ = false;
  Hello hello_;
  uint64_t arrived_ms_ = 0;
  // When a node without a cluster last sent something, and how many bytes had arrived then.
  uint64_t heard_ms_ = 0;
  uint64_t heard_bytes_ = 0;
};

Transport::Transport(Context& context, TransportDelegate& delegate)
    : context_(context), delegate_(delegate) {}

Transport::~Transport() {
  close();
}

Status Transport::listen(const Address& address, const sockaddr_storage& socket_address, Address& bound) {
  return listener_.open(address, socket_address, bound);
}

void Transport::close() {
  listener_.close();
  close_except_http();
}

void Transport::close_except_http() {
  closed_ = true;
  for (auto& [id, inbound] : inbound_) inbound->close();
  for (auto& [peer, link] : links_) link->close();
}

void Transport::accept_one(int descriptor) {
  const ConnectionId id = next_id_++;
  auto inbound = std::make_unique<Inbound>(*this, id);
  Connection* connection = Connection::accept(context_, *inbound, descriptor);
  if (connection == nullptr) return;
  if (inbound_.size() >= kMaxInbound) return connection->close();
  const UnauthenticatedLimits::Pool pool = pool_of(connection->peer_text());
  inbound->attach(connection, pool);
  inbound_.emplace(id, std::move(inbound));
  if (const std::optional<ConnectionId> oldest = limits_.add(id, pool)) forget(*oldest);
}

UnauthenticatedLimits::Pool Transport::pool_of(const std::string& host) const {
  const auto is_there = [&host](const auto& link) { return link.second->is_at(host); };
  // Without TLS nobody can prove anything, and everybody has the wider limits.
  const bool is_known = !is_encrypted() || std::any_of(links_.begin(), links_.end(), is_there);
  return is_known ? UnauthenticatedLimits::Pool::kAcquainted : limits_.pool_of(host);
}

void Transport::log_refusal(const Status& refusal) {
  const uint64_t now = uv_now(context_.loop);
  const uint64_t pause_ms = refusal.message() == logged_refusal_ ? kSameRefusalMs : kNextRefusalMs;
  if (!logged_refusal_.empty() && now < logged_refusal_ms_ + pause_ms) return;
  logged_refusal_ = refusal.message();
  logged_refusal_ms_ = now;
  base::queue_log(logged_refusal_);
}

void Transport::note_key(NodeId peer, const tls::Peer* proof) {
  if (is_encrypted()) keys_[peer] = proof == nullptr ? "" : proof->key;
}

std::string Transport::key_of(NodeId peer) const {
  const auto key = keys_.find(peer);
  return key == keys_.end() ? "" : key->second;
}

// Shows the members this node's newest key, one after the other: a leader keeps its majority meanwhile.
void Transport::renew_one_link(uint64_t now_ms) {
  if (!is_encrypted() || now_ms < renewed_ms_ + kRenewalIntervalMs) return;
  const auto is_due = [](const auto& link) { return link.second->has_shown_older_key(); };
  auto next = std::find_if(links_.upper_bound(renewed_peer_), links_.end(), is_due);
  if (next == links_.end()) next = std::find_if(links_.begin(), links_.end(), is_due);
  if (next == links_.end()) return;
  renewed_ms_ = now_ms;
  renewed_peer_ = next->first;
  next->second->renew();
}

void Transport::forget(ConnectionId id) {
  const auto found = inbound_.find(id);
  if (found == inbound_.end()) return;
  found->second->close();
  limits_.remove(id);
  forgotten_.push_back(std::move(found->second));
  inbound_.erase(found);
}

Transport::Inbound* Transport::find(ConnectionId id) {
  const auto found = inbound_.find(id);
  return found == inbound_.end() ? nullptr : found->second.get();
}

// A member has one connection to this node, so a new one replaces the older ones. It also shows that the
// member is there, so this node's link to it need not wait.
void Transport::hello_received(Inbound& inbound, const std::string& host) {
  reachability_.note_hello();
  const NodeId node = inbound.node_id();
  if (node == 0) return;
  std::vector<ConnectionId> older;
  for (const auto& [id, other] : inbound_) {
    if (other->node_id() == node && id != inbound.id()) older.push_back(id);
  }
  for (ConnectionId id : older) forget(id);
  if (const auto link = links_.find(node); link != links_.end()) link->second->hello_came_from(host);
}

// A part of a long message has arrived from a member. This node cannot answer it yet, so it tells the sender
// that it is receiving.
void Transport::note_partial(NodeId from) {
  delegate_.handle_heard(from);
  const uint64_t now = uv_now(context_.loop);
  uint64_t& noted = partial_noted_ms_[from];
  if (noted != 0 && now < noted + kReceivingIntervalMs) return;
  noted = now;
  const auto link = links_.find(from);
  if (link != links_.end() && link->second->is_ready())
    link->second->send(encode_empty(FrameType::kReceiving));
}

void Transport::set_peer(NodeId peer, const Address& address) {
  if (closed_) return;
  std::unique_ptr<PeerLink>& link = links_[peer];
  if (link) {
    link->set_address(address);
  } else {
    PeerLinkDelegate& self = *this;
    link = std::make_unique<PeerLink>(context_, self, peer, address);
  }
}

void Transport::keep_peers(const std::vector<NodeId>& peers) {
  std::erase_if(links_, [&](const auto& item) {
    return std::find(peers.begin(), peers.end(), item.first) == peers.end();
  });
}

std::vector<NodeId> Transport::peers() const {
  std::vector<NodeId> peers;
  for (const auto& [peer, link] : links_) peers.push_back(peer);
  return peers;
}

std::string Transport::address_of(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? "" : link->second->address().text();
}

std::string Transport::endpoint_of(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? "" : link->second->endpoint().text();
}

Status Transport::lookup_failure(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? Status::ok() : link->second->lookup_failure();
}

bool Transport::send(const Message& message) {
  const auto link = links_.find(message.to);
  if (closed_ || link == links_.end() || !link->second->accepts()) return false;
  if (!link->second->send(encode(message))) return false;
  messages_sent_++;
  return true;
}

bool Transport::send_forward(NodeId peer, const ForwardRequest& request) {
  const auto link = links_.find(peer);
  return !closed_ && link != links_.end() && link->second->send(encode(request));
}

// Sends if there is a connection, and begins one if not.
template <typename T>
bool Transport::send_or_wake(NodeId peer, const T& request) {
  const auto link = links_.find(peer);
  if (closed_ || link == links_.end()) return false;
  if (link->second->is_ready()) return link->second->send(encode(request));
  link->second->wake();
  return false;
}

bool Transport::send_member_request(NodeId peer, const MemberRequest& request) {
  return send_or_wake(peer, request);
}

bool Transport::send_inquiry(NodeId peer, const Inquiry& inquiry) {
  return send_or_wake(peer, inquiry);
}

bool Transport::send_lock_call(NodeId peer, const LockCall& call) {
  return send_or_wake(peer, call);
}

void Transport::wake(NodeId peer) {
  const auto link = links_.find(peer);
  if (!closed_ && link != links_.end()) link->second->wake();
}

bool Transport::send_boot_report(NodeId peer, const BootReport& report) {
  const auto link = links_.find(peer);
  if (closed_ || link == links_.end() || !link->second->is_ready() || !link->second->send(encode(report)))
    return false;

  if (link->second->takes_endpoints()) report_endpoints(*link->second);
  return true;
}

void Transport::report_endpoints(PeerLink& receiver) {
  EndpointReport report;
  for (const auto& [peer, link] : links_) {
    if (link.get() == &receiver || !link->has_name() || !answers(peer)) continue;
    if (!is_over_loopback(*link) || is_over_loopback(receiver))
      report.endpoints.push_back({peer, link->endpoint().host});
  }
  if (!report.endpoints.empty()) receiver.send(encode(report));
}

void Transport::learn_endpoints(const EndpointReport& report) {
  for (const EndpointReport::Endpoint& each : report.endpoints) {
    if (const auto link = links_.find(each.id); link != links_.end())
      link->second->set_reported_host(each.host);
  }
}

void Transport::send_lag_report(NodeId peer, const LagReport& report) {
  const auto link = links_.find(peer);
  if (!closed_ && link != links_.end() && link->second->is_ready()) link->second->send(encode(report));
}

bool Transport::answers(NodeId peer) const {
  const auto link = links_.find(peer);
  return link != links_.end() && link->second->is_ready() &&
         uv_now(context_.loop) < link->second->progress_ms() + kHeardMs;
}

bool Transport::hears(uint64_t instance, uint64_t boot_nonce) const {
  const uint64_t now = uv_now(context_.loop);
  return std::any_of(inbound_.begin(), inbound_.end(), [&](const auto& item) {
    const Inbound& inbound = *item.second;
    return inbound.hello().instance == instance && inbound.hello().boot_nonce == boot_nonce &&
           inbound.is_open() && now < inbound.arrived_ms() + kHeardMs;
  });
}

bool Transport::is_outbound_only() const {
  const uint64_t now = uv_now(context_.loop);
  const auto is_live_member = [now](const auto& item) {
    const Inbound& inbound = *item.second;
    return inbound.node_id() != 0 && inbound.is_open() && now < inbound.arrived_ms() + kHeardMs;
  };
  return std::none_of(inbound_.begin(), inbound_.end(), is_live_member) &&
         std::any_of(links_.begin(), links_.end(), [this](const auto& link) { return answers(link.first); });
}

void Transport::refuse_members(const std::function<Status(const Hello&)>& judge) {
  std::vector<std::pair<Inbound*, Status>> unwanted;
  for (const auto& [id, inbound] : inbound_) {
    if (inbound->node_id() == 0) continue;
    Status judged = judge(inbound->hello());
    if (!judged) unwanted.emplace_back(inbound.get(), std::move(judged));
  }
  for (const auto& [inbound, reason] : unwanted) inbound->refuse(reason);
}

void Transport::reply(ConnectionId to, const JoinReply& reply) {
  Inbound* inbound = find(to);
  if (inbound == nullptr) return;

  JoinReply complete = reply;
  if (reply.code == JoinCode::kMember && inbound->hello().max_version >= kExistingDataVersion)
    complete.reservations = delegate_.reservations();
  inbound->send(encode(complete));
}

void Transport::reply(ConnectionId to, const FoundingReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const ForwardReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const MemberReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const InquiryReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::reply(ConnectionId to, const LockReply& reply) {
  if (Inbound* inbound = find(to)) inbound->send(encode(reply));
}

void Transport::tick() {
  forgotten_.clear();
  listener_.tick();
  limits_.begin_tick();
  const uint64_t now = uv_now(context_.loop);
  std::vector<Inbound*> inbound;
  for (const auto& [id, each] : inbound_) inbound.push_back(each.get());
  for (Inbound* each : inbound) each->tick(now);
  for (const auto& [peer, link] : links_) link->tick(now);
  renew_one_link(now);
  reachability_.observe(is_outbound_only(), now);
}

std::vector<std::pair<NodeId, Address>> Transport::lost_peers() const {
  std::vector<std::pair<NodeId, Address>> lost;
  for (const auto& [peer, link] : links_) {
    for (const Address& address : link->lost_at()) lost.emplace_back(peer, address);
  }
  return lost;
}

Status Transport::link_failure(NodeId peer) const {
  const auto link = links_.find(peer);
  return link == links_.end() ? Status::ok() : link->second->last_failure();
}

Status Transport::link_refusal(NodeId peer) const {
  Status failure = link_failure(peer);
  return is_refusal(failure) ? failure : Status::ok();
}

Hello Transport::hello_for(NodeId peer) {
  Hello hello = delegate_.make_hello(peer);
  hello.expected_id = peer;
  return hello;
}

Status Transport::check_ack(NodeId peer, const Hello& answer) {
  return delegate_.judge_answer(peer, answer);
}

// A reply that cannot be read is one that was lost: whoever waits for it asks again, or gives up in time.
void Transport::link_frame(NodeId peer, const Frame& frame) {
  if (frame.type == FrameType::kPong) {
    if (const std::optional<LagReply> reply = decode_lag_reply(frame.body))
      delegate_.handle_lag_reply(peer, *reply);
  } else if (Result<Reply> reply = decode_any<Reply>(frame)) {
    delegate_.handle_reply(peer, std::move(*reply));
  }
}

void Transport::link_lost(NodeId peer) {
  delegate_.handle_link_lost(peer);
}

// --- Inbound ---

Transport::Inbound::~Inbound() {
  close();
}

void Transport::Inbound::close() {
  if (connection_ != nullptr) connection_->close();
  connection_ = nullptr;
}

void Transport::Inbound::send(Bytes frame) {
  if (connection_ == nullptr) return;
  // The new frame does not count, because one reply about existing data may exceed the limit.
  const size_t limit = node_id() == 0 ? kMaxUnreadUnauthenticated : kMaxUnreadByMember;
  if (connection_->queued_bytes() > limit) return transport_.forget(id_);
  connection_->send(std::move(frame));
}

void Transport::Inbound::tick(uint64_t now_ms) {
  if (connection_ == nullptr) return;
  if (!hello_received_) {
    const uint64_t timeout_ms =
        transport_.is_encrypted() ? UnauthenticatedLimits::kTimeoutMs : kHelloDeadlineMs;
    const bool has_said_too_much = transport_.is_encrypted() && connection_->peer() == nullptr &&
                                   connection_->received_bytes() >= UnauthenticatedLimits::kMostBytes;
    if (has_said_too_much || now_ms >= connection_->began_ms() + timeout_ms) return transport_.forget(id_);
    connection_->resume_reading();
  } else if (node_id() == 0) {
    check_silence(now_ms);
  }
}

// Drops nodes without a cluster that fall silent: they could keep any number of connections. A member's
// connection ends when the member makes its next one.
void Transport::Inbound::check_silence(uint64_t now_ms) {
  const uint64_t received = connection_->received_bytes();
  if (received != heard_bytes_) heard_ms_ = now_ms;
  heard_bytes_ = received;
  if (now_ms >= heard_ms_ + kUnauthenticatedIdleMs) transport_.forget(id_);
}

size_t Transport::Inbound::bytes_wanted(Connection& connection) {
  if (hello_received_) return SIZE_MAX;  // a member in plain text
  const uint64_t left = UnauthenticatedLimits::kMostBytes -
                        std::min(UnauthenticatedLimits::kMostBytes, connection.received_bytes());
  return transport_.limits_.has_time(pool_) ? left : 0;
}

void Transport::Inbound::on_handshake(Connection& connection, Clock::duration time, const Status& outcome) {
  transport_.limits_.spend(pool_, connection.peer_text(), time);
  if (outcome.code() == Code::kRefused) transport_.log_refusal(outcome);
  if (outcome && connection.peer() != nullptr) transport_.limits_.note_proof(connection.peer_text());
}

void Transport::Inbound::on_first_bytes(Connection& connection, ByteView bytes) {
  if (transport_.closed_ && !is_http(bytes)) return transport_.forget(id_);
  const tls::Peer* peer = connection.peer();
  if (!transport_.is_encrypted() && bytes.front() == tls::kHandshakeRecord)
    return connection.reject(encode(Refusal{{Code::kRefused, "TLS is not enabled: this node has no tls="}}));
  if (transport_.is_encrypted() && peer == nullptr && !transport_.context_.security.allows_plaintext)
    return connection.reject(answer_to_plain_text(bytes));
  if (classify_first_word(bytes) == FirstWord::kUnknown) return hand_over(bytes);
  if (peer != nullptr && peer->rights != tls::Rights::kNode)
    refuse(tls::showed_client_key(connection.peer_text()));
}

void Transport::Inbound::hand_over(ByteView first_bytes) {
  if (!transport_.delegate_.takes_clients()) return;
  ClientArrival arrival = std::exchange(connection_, nullptr)->hand_over(first_bytes);
  transport_.forget(id_);
  if (arrival.descriptor >= 0) transport_.delegate_.handle_client(std::move(arrival));
}

void Transport::Inbound::on_frame(Connection&, const Frame& frame) {
  arrived_ms_ = uv_now(transport_.context_.loop);
  if (frame.type == FrameType::kHello) return handle_hello(frame);
  if (!hello_received_)
    return refuse({Code::kInvalid, "protocol error: a connection must begin with a handshake"});
  if (frame.type == FrameType::kPing) return handle_ping(frame);
  if (frame.type == FrameType::kJoinRequest) return handle_request(frame);
  if (frame.type == FrameType::kFoundingRequest) return handle_founding(frame);
  if (hello_.node_id == 0)
    return refuse({Code::kRefused, "protocol error: a node that is not a member may only request to join"});
  handle_member_frame(frame);
}

void Transport::Inbound::handle_hello(const Frame& frame) {
  if (hello_received_)
    return refuse({Code::kInvalid, "protocol error: second handshake on the same connection"});
  Result<Hello> hello = decode_hello(frame.body);
  Status judged = hello ? check_versions(*hello) : hello.status();
  if (judged) judged = transport_.delegate_.judge_hello(*hello);
  if (!judged) return refuse(judged);
  hello_received_ = true;
  hello_ = std::move(*hello);
  transport_.limits_.remove(id_);
  if (hello_.node_id != 0) {
    connection_->set_max_body(kMaxFrameBody);
    transport_.note_key(hello_.node_id, connection_->peer());
  }
  const std::string host = connection_->peer_text();  // `send` may drop the connection
  send(encode(HelloAck{transport_.delegate_.make_hello(hello_.node_id)}));
  transport_.hello_received(*this, host);
}

void Transport::Inbound::handle_ping(const Frame& frame) {
  const std::optional<LagReport> report = decode_lag_report(frame.body);
  if (!report) return send(encode_empty(FrameType::kPong));
  const std::optional<LagReply> reply = transport_.delegate_.handle_lag_report(hello_.node_id, *report);
  if (reply && report->sent_us != 0) send(encode(*reply));
}

void Transport::Inbound::handle_request(const Frame& frame) {
  Result<Request> request = decode_any<Request>(frame);
  if (!request) return refuse(request.status());
  if (auto* join = std::get_if<JoinRequest>(&*request)) join->complete_from(hello_);
  transport_.delegate_.handle_request(id_, std::move(*request));
}

void Transport::Inbound::handle_founding(const Frame& frame) {
  Result<FoundingRequest> request = decode<FoundingRequest>(frame.body);
  if (!request) return refuse(request.status());
  transport_.delegate_.handle_founding(id_, *request);
}

void Transport::Inbound::handle_member_frame(const Frame& frame) {
  switch (frame.type) {
    case FrameType::kRaft: {
      Result<Message> message = decode_message(frame.body);
      if (!message) return refuse(message.status());
      // The hello has identified the sender, so a message in another member's name is dropped.
      if (message->from == hello_.node_id) transport_.delegate_.handle_message(std::move(*message));
      return;
    }
    case FrameType::kBootReport: {
      Result<BootReport> report = decode<BootReport>(frame.body);
      if (!report) return refuse(report.status());
      return transport_.delegate_.handle_boot_report(hello_.node_id, *report);
    }
    case FrameType::kEndpointReport: {
      const Result<EndpointReport> report = decode<EndpointReport>(frame.body);
      if (!report.is_ok()) return refuse(report.status());
      return transport_.learn_endpoints(*report);
    }
    case FrameType::kReceiving:
      return transport_.delegate_.handle_heard(hello_.node_id);
    default:
      return handle_request(frame);
  }
}

void Transport::Inbound::on_partial(Connection&, FrameType type) {
  arrived_ms_ = uv_now(transport_.context_.loop);
  if (hello_received_ && hello_.node_id != 0 && type == FrameType::kRaft)
    transport_.note_partial(hello_.node_id);
}

void Transport::Inbound::on_closed(Connection&, const Status&) {
  connection_ = nullptr;
  transport_.forget(id_);
}

void Transport::Inbound::refuse(const Status& reason) {
  if (connection_ == nullptr) return;
  send(encode(Refusal{reason}));
  if (connection_ == nullptr) return;
  Connection* connection = connection_;
  connection_ = nullptr;
  connection->close_when_sent();
  transport_.forget(id_);
}

}  // namespace dqlite::raft::net
