#include "extension/client/secure_connector.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>

#include <cerrno>
#include <cstring>
#include <memory>
#include <utility>

#include "raft/tls/secure_channel.h"

namespace dqlite::extension {
namespace {

using raft::tls::SecureChannel;

// The TLS handshake on a connected socket.
class Attempt {
 public:
  Attempt(int socket, const std::string& address, Deadline deadline, const Cancel& is_cancelled)
      : address_(address), deadline_(deadline), is_cancelled_(is_cancelled), socket_(socket) {}

  Status shake_hands(SecureChannel& channel);

 private:
  Status send_output(SecureChannel& channel);
  Status receive_input(SecureChannel& channel);
  [[nodiscard]] Status lost(const std::string& reason) const {
    return {Code::kNoQuorum, "cannot connect to " + address_ + ": " + reason};
  }

  const std::string& address_;
  const Deadline deadline_;
  const Cancel& is_cancelled_;
  const int socket_;
};

// After a failure the output is the alert that tells the node why.
Status Attempt::shake_hands(SecureChannel& channel) {
  Status status = send_output(channel);
  while (status && !channel.is_established()) {
    status = receive_input(channel);
    const Status sent = send_output(channel);
    if (status) status = sent;
  }
  return status.code() == Code::kIo ? Status(Code::kNoQuorum, status.message()) : status;
}

Status Attempt::send_output(SecureChannel& channel) {
  Bytes wire;
  Status status = channel.encrypt({}, wire);
  Status ready;
  const int error = base::SocketStream().send(socket_, wire, [&] {
    ready = wait_or_cancel(socket_, POLLOUT, address_, deadline_, is_cancelled_);
    return ready.is_ok();
  });
  if (!status || error == 0) return status;
  return ready ? lost(std::strerror(error)) : ready;
}

// A node says nothing before it is asked, so the handshake brings no plain text.
Status Attempt::receive_input(SecureChannel& channel) {
  DQLITE_TRY(wait_or_cancel(socket_, POLLIN, address_, deadline_, is_cancelled_));
  uint8_t wire[4096];
  const ssize_t size = ::recv(socket_, wire, sizeof(wire), 0);
  if (size < 0) return errno == EAGAIN || errno == EINTR ? Status::ok() : lost(std::strerror(errno));
  Bytes plain;
  if (size > 0) return channel.decrypt({wire, static_cast<size_t>(size)}, plain);
  // A proxy whose node is down closes the connection, too. So a later attempt may succeed.
  const Status refusal = channel.end_of_input();
  return refusal.is_ok() ? lost("it closed the connection") : Status(Code::kNoQuorum, refusal.message());
}

}  // namespace

Result<OpenedSocket> connect_securely(const std::string& address, const raft::tls::Security& security,
                                      Deadline deadline, const Cancel& is_cancelled, PacketSize packets) {
  DQLITE_TRY_VALUE(vfs::HeldDescriptor socket, connect_to(address, deadline, is_cancelled, packets));
  const int yes = 1;
  ::setsockopt(socket.number(), IPPROTO_TCP, TCP_NODELAY, &yes, sizeof(yes));
  if (!security.keyring) return OpenedSocket{std::move(socket)};

  auto channel = std::make_unique<SecureChannel>(security.keyring, SecureChannel::Side::kConnector, address);
  const Status shaken = Attempt(socket.number(), address, deadline, is_cancelled).shake_hands(*channel);
  if (shaken) return OpenedSocket{std::move(socket), base::SocketStream(std::move(channel))};
  if (!channel->other_lacks_tls() || !security.allows_plaintext) return shaken;
  return connect_securely(address, {}, deadline, is_cancelled, packets);
}

}  // namespace dqlite::extension
