#include "raft/net/exchange.h"

#include <algorithm>

namespace dqlite::raft::net {

namespace {

constexpr uint64_t kConnectMs = 2000;  // enough for a lost first packet, which is sent again after one second

}  // namespace

void JoinExchange::tick(uint64_t now_ms) {
  const Connection* connection = current_connection();
  if (connection == nullptr || connection->is_resolving()) return;
  const uint64_t timeout_ms = is_reached() ? timeout_ms_ : std::min(timeout_ms_, kConnectMs);
  if (now_ms >= connection->began_ms() + timeout_ms) time_out();
}

void JoinExchange::on_frame(Connection& connection, const Frame& frame) {
  if (frame.type == FrameType::kJoinReply) return finish(decode<JoinReply>(frame.body));
  if (frame.type != FrameType::kHelloAck) return Exchange::on_frame(connection, frame);
  connection.send(encode(request_));
}

}  // namespace dqlite::raft::net
