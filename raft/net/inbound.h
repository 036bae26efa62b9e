// A connection that somebody made to this node, from its first bytes on. README.md has a table of them. Loop thread.
#pragma once

#include <string>

#include "raft/net/connection.h"
#include "raft/net/transport_delegate.h"
#include "raft/net/unauthenticated_limits.h"

namespace dqlite::raft::net {

class Inbound;

// Handles what concerns the node's other connections, too.
class InboundOwner {
 public:
  virtual ~InboundOwner() = default;
  // True if only requests of HTTP are still served.
  [[nodiscard]] virtual bool is_closed() const = 0;
  // Closes the connection. The object stays valid until the caller returns.
  virtual void forget(ConnectionId id) = 0;
  virtual void hello_received(Inbound& inbound, const std::string& host) = 0;
  // `proof` is null in plain text.
  virtual void note_key(NodeId peer, const tls::Peer* proof) = 0;
  virtual void note_partial(NodeId from) = 0;
  virtual void learn_endpoints(const EndpointReport& report) = 0;
  virtual void log_refusal(const Status& refusal) = 0;
};

class Inbound final : public ConnectionOwner {
 public:
  Inbound(const Context& context, InboundOwner& owner, TransportDelegate& delegate,
          UnauthenticatedLimits& limits, ConnectionId id)
      : context_(context), owner_(owner), delegate_(delegate), limits_(limits), id_(id) {}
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

  [[nodiscard]] bool is_encrypted() const { return context_.security.keyring != nullptr; }
  bool admit_user(ByteView first_bytes);
  void pass_to_forwarder(ByteView first_bytes);
  void hand_over(ByteView first_bytes);
  void handle_hello(const Frame& frame);
  void handle_ping(const Frame& frame);
  void handle_member_frame(const Frame& frame);
  void handle_request(const Frame& frame);
  void handle_founding(const Frame& frame);
  void check_silence(uint64_t now_ms);

  const Context& context_;
  InboundOwner& owner_;
  TransportDelegate& delegate_;
  UnauthenticatedLimits& limits_;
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

}  // namespace dqlite::raft::net
