// The bytes of one socket of the relay process: in plain text, or in TLS if the peer is another machine's forwarder. The socket stays its
// owner's, who passes it to each call. No function blocks.
//
// With TLS, only the peer's close_notify ends a stream. Any other end is reported as a reset, because anybody on the network can close
// a TCP connection.
#pragma once

#include <sys/types.h>

#include <memory>
#include <span>
#include <string>

#include "extension/programs/common/outgoing_socket.h"
#include "raft/tls/secure_channel.h"

namespace dqlite::launcher {

using SharedKeyring = std::shared_ptr<const raft::tls::Keyring>;

// If this were shorter, a busy machine would count as unreachable.
inline constexpr std::chrono::seconds kTargetHandshakeTimeout{5};

class RelayStream {
 public:
  // Both begin a handshake. `first_bytes` are those that the node has read behind the preamble.
  void connect(SharedKeyring keyring, const base::SocketAddress& peer, Bytes preamble);
  void accept(SharedKeyring keyring, const base::SocketAddress& peer, ByteView first_bytes);

  // Continues the handshake. Returns 0 if the stream may be used, EINPROGRESS until then, and otherwise a ForwardFailure::error.
  int continue_handshake(int socket);

  // Behaves as recv(). The only flag is MSG_PEEK.
  ssize_t receive(int socket, std::span<char> out, int flags = 0);
  // Behaves as send(). After EAGAIN, the next call must have the same bytes.
  ssize_t send(int socket, std::span<const char> bytes);
  // Ends this side's stream. Returns false with errno; after EAGAIN, the call must be repeated.
  bool end(int socket);

 private:
  bool flush(int socket);
  bool read_records(int socket);
  void decrypt(ByteView wire);

  std::unique_ptr<raft::tls::SecureChannel> channel_;  // null in plain text
  int error_ = 0;                                      // final; is reported after the input
  Bytes input_;                                        // decrypted, and unread from `taken_` on
  size_t taken_ = 0;
  Bytes output_;             // encrypted, and not sent yet
  size_t plain_output_ = 0;  // the number of the caller's bytes in it
  bool has_ended_ = false;
};

// A connection to a target, whose attempt includes the handshake.
struct TargetSocket : OutgoingSocket {
  using OutgoingSocket::OutgoingSocket;

  // Returns what `continue_handshake` does, or the error of the connection.
  int continue_attempt(Deadline now);
  // Lets the target see an empty connection when this object is destroyed, because many servers log a reset as an error.
  void end_unused();

  RelayStream stream;
};

}  // namespace dqlite::launcher
