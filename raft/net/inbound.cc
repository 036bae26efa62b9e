#include "raft/net/inbound.h"

#include <algorithm>
#include <utility>

#include "codec/client_response.h"
#include "codec/forwarder_socket.h"
#include "raft/net/peer_version.h"

namespace dqlite::raft::net {
namespace {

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

// Returns ok if there is a version that both sides know.
Status check_versions(const Hello& hello) {
  if (hello.min_version <= kMaxProtocolVersion && hello.max_version >= kMinProtocolVersion)
    return Status::ok();
  return {Code::kUnsupported,
          formatted("unsupported protocol versions {} to {}: this node supports versions {} to {}; upgrade "
                    "the older node",
                    hello.min_version, hello.max_version, kMinProtocolVersion, kMaxProtocolVersion)};
}

}  // namespace

Inbound::~Inbound() {
  close();
}

void Inbound::close() {
  if (connection_ != nullptr) connection_->close();
  connection_ = nullptr;
}

void Inbound::send(Bytes frame) {
  if (connection_ == nullptr) return;
  // The new frame does not count, because one reply about existing data may exceed the limit.
  const size_t limit = node_id() == 0 ? kMaxUnreadUnauthenticated : kMaxUnreadByMember;
  if (connection_->queued_bytes() > limit) return owner_.forget(id_);
  connection_->send(std::move(frame));
}

void Inbound::tick(uint64_t now_ms) {
  if (connection_ == nullptr) return;
  if (!hello_received_) {
    const uint64_t timeout_ms = is_encrypted() ? UnauthenticatedLimits::kTimeoutMs : kHelloDeadlineMs;
    const bool has_said_too_much = is_encrypted() && connection_->peer() == nullptr &&
                                   connection_->received_bytes() >= UnauthenticatedLimits::kMostBytes;
    if (has_said_too_much || now_ms >= connection_->began_ms() + timeout_ms) return owner_.forget(id_);
    connection_->resume_reading();
  } else if (node_id() == 0) {
    check_silence(now_ms);
  }
}

// Drops nodes without a cluster that fall silent: they could keep any number of connections. A member's
// connection ends when the member makes its next one.
void Inbound::check_silence(uint64_t now_ms) {
  const uint64_t received = connection_->received_bytes();
  if (received != heard_bytes_) heard_ms_ = now_ms;
  heard_bytes_ = received;
  if (now_ms >= heard_ms_ + kUnauthenticatedIdleMs) owner_.forget(id_);
}

size_t Inbound::bytes_wanted(Connection& connection) {
  if (hello_received_) return SIZE_MAX;  // a member in plain text
  const uint64_t left = UnauthenticatedLimits::kMostBytes -
                        std::min(UnauthenticatedLimits::kMostBytes, connection.received_bytes());
  return limits_.has_time(pool_) ? left : 0;
}

void Inbound::on_handshake(Connection& connection, Clock::duration time, const Status& outcome) {
  limits_.spend(pool_, connection.peer_text(), time);
  if (outcome.code() == Code::kRefused) owner_.log_refusal(outcome);
  if (outcome && connection.peer() != nullptr) limits_.note_proof(connection.peer_text());
}

void Inbound::on_first_bytes(Connection& connection, ByteView bytes) {
  if (owner_.is_closed() && !is_http(bytes)) return owner_.forget(id_);
  const tls::Peer* peer = connection.peer();
  if (!is_encrypted() && bytes.front() == tls::kHandshakeRecord)
    return connection.reject(encode(Refusal{{Code::kRefused, "TLS is not enabled: this node has no tls="}}));
  if (is_encrypted() && peer == nullptr && codec::forwarded_port_id(bytes)) return pass_to_forwarder(bytes);
  if (is_encrypted() && peer == nullptr && !context_.security.allows_plaintext)
    return connection.reject(answer_to_plain_text(bytes));
  if (!is_http(bytes) && !admit_user(bytes)) return;
  if (classify_first_word(bytes) == FirstWord::kUnknown) return hand_over(bytes);
  if (peer != nullptr && peer->rights != tls::Rights::kNode)
    refuse(tls::showed_client_key(connection.peer_text()));
}

// Returns false after it has rejected the connection.
bool Inbound::admit_user(ByteView first_bytes) {
  const Deadline began = Clock::now();
  const Status admitted = connection_->check_user();
  if (admitted.is_ok()) return true;

  // Without a limit, another user could keep this thread busy with the search for its sockets.
  limits_.spend(pool_, connection_->peer_text(), Clock::now() - began);
  owner_.log_refusal(admitted);

  const bool is_client = classify_first_word(first_bytes) == FirstWord::kUnknown;
  connection_->reject(is_client ? codec::encode_failure({kNotAuthorized, admitted.message()})
                                : encode(Refusal{admitted}));
  return false;
}

// The peer has proved nothing yet, so the time counts like that of a handshake.
void Inbound::pass_to_forwarder(ByteView first_bytes) {
  const Deadline began = Clock::now();
  const std::string host = connection_->peer_text();
  hand_over(first_bytes);
  limits_.spend(pool_, host, Clock::now() - began);
}

void Inbound::hand_over(ByteView first_bytes) {
  if (!delegate_.takes_clients()) return;
  ClientArrival arrival = std::exchange(connection_, nullptr)->hand_over(first_bytes);
  owner_.forget(id_);
  if (arrival.descriptor >= 0) delegate_.handle_client(std::move(arrival));
}

void Inbound::on_frame(Connection&, const Frame& frame) {
  arrived_ms_ = uv_now(context_.loop);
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

void Inbound::handle_hello(const Frame& frame) {
  if (hello_received_)
    return refuse({Code::kInvalid, "protocol error: second handshake on the same connection"});
  Result<Hello> hello = decode_hello(frame.body);
  Status judged = hello ? check_versions(*hello) : hello.status();
  if (judged) judged = delegate_.judge_hello(*hello);
  if (!judged) return refuse(judged);
  hello_received_ = true;
  hello_ = std::move(*hello);
  limits_.remove(id_);
  if (hello_.node_id != 0) {
    connection_->set_max_body(kMaxFrameBody);
    owner_.note_key(hello_.node_id, connection_->peer());
  }
  const std::string host = connection_->peer_text();  // `send` may drop the connection
  send(encode(HelloAck{delegate_.make_hello(hello_.node_id)}));
  owner_.hello_received(*this, host);
}

void Inbound::handle_ping(const Frame& frame) {
  const std::optional<LagReport> report = decode_lag_report(frame.body);
  if (!report) return send(encode(Pong{delegate_.has_leader()}));
  const std::optional<LagReply> reply = delegate_.handle_lag_report(hello_.node_id, *report);
  if (reply) send(encode(*reply));
}

void Inbound::handle_request(const Frame& frame) {
  Result<Request> request = decode_any<Request>(frame);
  if (!request) return refuse(request.status());
  if (auto* join = std::get_if<JoinRequest>(&*request)) join->complete_from(hello_);
  delegate_.handle_request(id_, std::move(*request));
}

void Inbound::handle_founding(const Frame& frame) {
  // Without this node's promise, an older node does not create a cluster that this node could not join.
  const Status version =
      check_peer_version("the node at " + hello_.address, hello_.release, hello_.feature_level);
  if (!version.is_ok()) return refuse(version);

  Result<FoundingRequest> request = decode<FoundingRequest>(frame.body);
  if (!request) return refuse(request.status());

  delegate_.handle_founding(id_, *request);
}

void Inbound::handle_member_frame(const Frame& frame) {
  switch (frame.type) {
    case FrameType::kRaft: {
      Result<Message> message = decode_message(frame.body);
      if (!message) return refuse(message.status());
      // The hello has identified the sender, so a message in another member's name is dropped.
      if (message->from == hello_.node_id) delegate_.handle_message(std::move(*message));
      return;
    }
    case FrameType::kBootReport: {
      Result<BootReport> report = decode<BootReport>(frame.body);
      if (!report) return refuse(report.status());
      return delegate_.handle_boot_report(hello_.node_id, *report);
    }
    case FrameType::kEndpointReport: {
      const Result<EndpointReport> report = decode<EndpointReport>(frame.body);
      if (!report.is_ok()) return refuse(report.status());
      return owner_.learn_endpoints(*report);
    }
    case FrameType::kCopyReport: {
      const Result<CopyReport> report = decode<CopyReport>(frame.body);
      if (!report.is_ok()) return refuse(report.status());
      const std::optional<CopyProgress> reply =
          delegate_.handle_copy_report(hello_.node_id, report->progress);
      if (reply) send(encode(CopyReport{*reply}));
      return;
    }
    case FrameType::kReceiving:
      return delegate_.handle_heard(hello_.node_id);
    default:
      return handle_request(frame);
  }
}

void Inbound::on_partial(Connection&, FrameType type) {
  arrived_ms_ = uv_now(context_.loop);
  if (hello_received_ && hello_.node_id != 0 && type == FrameType::kRaft) owner_.note_partial(hello_.node_id);
}

void Inbound::on_closed(Connection&, const Status&) {
  connection_ = nullptr;
  owner_.forget(id_);
}

void Inbound::refuse(const Status& reason) {
  if (connection_ == nullptr) return;
  send(encode(Refusal{reason}));
  if (connection_ == nullptr) return;
  Connection* connection = connection_;
  connection_ = nullptr;
  connection->close_when_sent();
  owner_.forget(id_);
}

}  // namespace dqlite::raft::net
