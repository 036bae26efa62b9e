// How an encrypted connection of `--forward` reaches the forwarder of the machine that runs the program. Pure.
//
// The public port cannot negotiate TLS, because visitors send their own, or wait for a greeting. So the other forwarder connects to
// the node's port, and sends a preamble before its handshake. The node passes the descriptor, with the bytes that it has read, as
// one packet to the Unix socket that the preamble names. The forwarder behind that socket checks the key.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "codec/base/io/node_names.h"
#include "codec/fields.h"

namespace dqlite::codec {

// No other protocol of a node's port begins with these bytes.
inline constexpr Magic kForwarderMagic{"dqfw"};
inline constexpr size_t kForwarderPreambleBytes = 12;
// The node drops a connection that sends more before it has got an answer. A ClientHello has less than a tenth of this.
inline constexpr size_t kMaxForwarderFirstBytes = 8192;

inline Bytes forwarder_preamble(uint64_t port_id) {
  return write_fields(kForwarderMagic, port_id);
}

// Returns nothing if the connection does not begin with a preamble.
inline std::optional<uint64_t> forwarded_port_id(ByteView first_bytes) {
  if (first_bytes.size() < kForwarderPreambleBytes) return std::nullopt;

  uint64_t port_id = 0;
  if (!read_fields(first_bytes.first(kForwarderPreambleBytes), kForwarderMagic, port_id)) return std::nullopt;
  return port_id;
}

// `directory` is that of the databases.
inline std::string forwarder_socket_path(const std::string& directory, uint64_t port_id) {
  return base::node_file_in(directory, "forward-" + std::to_string(port_id));
}

}  // namespace dqlite::codec
