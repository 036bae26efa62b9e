// A connection that somebody made to this node, from its first bytes on. Part of Transport; loop thread only.
#pragma once

#include "raft/net/transport.h"

namespace dqlite::raft::net {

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

}  // namespace dqlite::raft::net
