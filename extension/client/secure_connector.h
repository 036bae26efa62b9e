// Opens a connection to a node for a thread that may block, and does the TLS handshake if there is a keyring.
//
// Plain text is spoken only without a keyring or, where it is allowed, after the other side has turned out to
// have no TLS. Called on application threads, and on those of clients and of dialers.
#pragma once

#include <string>

#include "codec/base/net/socket_stream.h"
#include "codec/base/threads/worker.h"
#include "extension/client/host_connector.h"
#include "raft/tls/keyring.h"

namespace dqlite::extension {

struct OpenedSocket {
  vfs::HeldDescriptor descriptor;  // does not block
  base::SocketStream stream{};
};

// Fails as `connect_to` does, and with kRefused if this side does not accept the node. That the node does not
// accept this side shows with its first answer.
Result<OpenedSocket> connect_securely(const std::string& address, const raft::tls::Security& security,
                                      Deadline deadline, const Cancel& is_cancelled,
                                      PacketSize packets = PacketSize::kNormal);

}  // namespace dqlite::extension
