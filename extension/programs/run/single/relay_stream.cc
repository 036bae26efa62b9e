#include "extension/programs/run/single/relay_stream.h"

#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "extension/programs/common/forward_route.h"
#include "extension/programs/run/messages.h"

namespace dqlite::launcher {
namespace {

using raft::tls::SecureChannel;

// If this were shorter, a peer without the key could fill the journal.
constexpr std::chrono::minutes kRefusalWarningInterval{1};

std::unique_ptr<SecureChannel> open_channel(SharedKeyring keyring, SecureChannel::Side side,
                                            const base::SocketAddress& peer) {
  return std::make_unique<SecureChannel>(std::move(keyring), side, "the forwarder at " + peer.numeric().host,
                                         raft::tls::ChannelOptions{.allows_half_close = true});
}

void warn_of_refused_key(const Status& refusal) {
  static Deadline next_warning_at{};
  if (Clock::now() < next_warning_at) return;

  next_warning_at = Clock::now() + kRefusalWarningInterval;
  print_warning("a forwarded connection was reset: " + refusal.message());
}

// Called when the channel refuses to send, as after the removal of the peer's key. Without the events of this shutdown, both
// forwarders would go on waiting for input.
void abandon(int socket) {
  ::shutdown(socket, SHUT_RDWR);
  errno = ECONNRESET;
}

}  // namespace

void RelayStream::connect(SharedKeyring keyring, const base::SocketAddress& peer, Bytes preamble) {
  channel_ = open_channel(std::move(keyring), SecureChannel::Side::kConnector, peer);
  output_ = std::move(preamble);
  decrypt({});
}

void RelayStream::accept(SharedKeyring keyring, const base::SocketAddress& peer, ByteView first_bytes) {
  channel_ = open_channel(std::move(keyring), SecureChannel::Side::kAcceptor, peer);
  decrypt(first_bytes);
}

int RelayStream::continue_handshake(int socket) {
  if (channel_ == nullptr) return 0;

  // An alert is sent too, so that the peer can name the cause.
  while (flush(socket)) {
    if (error_ != 0) return error_;
    if (channel_->is_established()) return 0;
    if (!read_records(socket)) return EINPROGRESS;
  }
  return errno == EAGAIN ? EINPROGRESS : errno;
}

// Also takes the channel's own messages into the output.
void RelayStream::decrypt(ByteView wire) {
  Status status = channel_->decrypt(wire, input_);
  if (status.is_ok() && channel_->is_established() && channel_->peer().rights != raft::tls::Rights::kNode) {
    status = raft::tls::showed_client_key("the peer");
    input_.clear();
  }
  if (!channel_->encrypt({}, output_).is_ok() || !status.is_ok()) error_ = ECONNRESET;
  if (status.code() != Code::kRefused || channel_->other_lacks_tls()) return;

  error_ = ForwardFailure::kKeyRefused;
  warn_of_refused_key(status);
}

// Returns false if the socket has nothing yet.
bool RelayStream::read_records(int socket) {
  std::array<uint8_t, 32 * 1024> wire;  // not initialized, because that would cost more than a small record
  const ssize_t size = ::recv(socket, wire.data(), wire.size(), 0);
  if (size < 0 && errno == EAGAIN) return false;

  if (size > 0) {
    decrypt(ByteView(wire).first(static_cast<size_t>(size)));
  } else {
    error_ = size < 0 ? errno : ECONNRESET;
  }
  return true;
}

ssize_t RelayStream::receive(int socket, std::span<char> out, int flags) {
  if (channel_ == nullptr) return ::recv(socket, out.data(), out.size(), flags);

  while (taken_ == input_.size()) {
    input_.clear();
    taken_ = 0;
    if (channel_->has_peer_ended()) return 0;
    if (error_ != 0) errno = ECONNRESET;
    if (error_ != 0 || !read_records(socket)) return -1;
  }

  const size_t size = std::min(out.size(), input_.size() - taken_);
  std::memcpy(out.data(), &input_[taken_], size);
  if (flags != MSG_PEEK) taken_ += size;
  return static_cast<ssize_t>(size);
}

// Returns false with errno if some of the output is left.
bool RelayStream::flush(int socket) {
  while (!output_.empty()) {
    const ssize_t sent = ::send(socket, output_.data(), output_.size(), MSG_NOSIGNAL);
    if (sent < 0) return false;
    output_.erase(output_.begin(), output_.begin() + sent);
  }
  return true;
}

ssize_t RelayStream::send(int socket, std::span<const char> bytes) {
  if (channel_ == nullptr) return ::send(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL);

  if (plain_output_ == 0 && !channel_->encrypt(as_bytes({bytes.data(), bytes.size()}), output_).is_ok()) {
    abandon(socket);
    return -1;
  }
  plain_output_ = bytes.size();
  if (!flush(socket)) return -1;
  return static_cast<ssize_t>(std::exchange(plain_output_, 0));
}

bool RelayStream::end(int socket) {
  if (channel_ != nullptr && !std::exchange(has_ended_, true) && !channel_->end_output(output_).is_ok()) {
    abandon(socket);
    return false;
  }
  if (!flush(socket)) return false;

  set_reset_on_close(socket, false);
  ::shutdown(socket, SHUT_WR);
  return true;
}

int TargetSocket::continue_attempt(Deadline now) {
  if (const int error = connect_result(now); error != 0) return error;

  const int error = stream.continue_handshake(descriptor());
  return error == EINPROGRESS && now >= began_at() + kTargetHandshakeTimeout ? ETIMEDOUT : error;
}

void TargetSocket::end_unused() {
  stream.end(descriptor());
}

}  // namespace dqlite::launcher
