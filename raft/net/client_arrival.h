// A connection to a node's port that is no member's, on its way from the loop to whoever serves it.
#pragma once

#include "codec/base/net/socket_stream.h"
#include "codec/bytes.h"
#include "raft/tls/rights.h"

namespace dqlite::raft::net {

struct ClientArrival {
  int descriptor = -1;  // does not block, closes on exec, and is the receiver's to close
  Bytes first_bytes{};  // what was read already, in plain text
  base::SocketStream stream{};
  tls::Rights rights = tls::Rights::kNode;
};

// True if a connection that begins so is a request of HTTP. No other protocol here begins with a capital letter.
inline bool is_http(ByteView first_bytes) {
  return !first_bytes.empty() && first_bytes.front() >= 'A' && first_bytes.front() <= 'Z';
}

}  // namespace dqlite::raft::net
