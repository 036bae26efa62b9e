// The encryption of a Connection: the handshake, and the way of bytes through its SecureChannel.
#include <algorithm>
#include <utility>

#include "raft/net/connection.h"

namespace dqlite::raft::net {

namespace {

// Of frames that wait, at most so much is encrypted ahead of the socket.
constexpr size_t kEncryptedAhead = 256 << 10;
constexpr size_t kSmallFrame = 4 << 10;  // smaller ones share a record

}  // namespace

void Connection::begin_tls(tls::SecureChannel::Side side) {
  channel_ = std::make_unique<tls::SecureChannel>(context_.security.keyring, side, peer_text_);
  if (side == tls::SecureChannel::Side::kConnector) send_handshake();
}

void Connection::send_handshake() {
  std::vector<Bytes> wire(1);
  const Status status = channel_->encrypt({}, wire.front());
  if (!status) return fail(status);
  if (!wire.front().empty()) write(wire, false);
}

void Connection::received_encrypted(ByteView wire) {
  if (!has_first_bytes_) return received_first_encrypted(wire);
  const Status decrypted = channel_->decrypt(wire, reader_.buffer_to_append());
  deliver_frames();
  if (!decrypted) fail(decrypted);
}

// Takes the handshake and the first plain text, which the owner sees before it counts as frames.
void Connection::received_first_encrypted(ByteView wire) {
  const bool was_established = channel_->is_established();
  const Deadline began = was_established ? Deadline() : Clock::now();
  Bytes plain;
  const Status decrypted = channel_->decrypt(wire, plain);
  if (!was_established) {
    if (owner_ != nullptr) owner_->on_handshake(*this, Clock::now() - began, decrypted);
    if (!decrypted) return fail_handshake(decrypted);
    send_handshake();
    flush();
  }
  if (channel_ && channel_->is_established()) reader_.trust_bodies();
  if (!closing_ && !plain.empty()) received_plain(plain);
  if (!decrypted) fail(decrypted);
}

void Connection::fail_handshake(const Status& why) {
  if (closing_) return;
  if (channel_->other_lacks_tls() && context_.security.allows_plaintext) return reconnect_in_plain_text();
  std::vector<Bytes> alert(1);
  (void)channel_->encrypt({}, alert.front());
  if (is_accepted_) return reject(std::move(alert.front()));
  ConnectionOwner* owner = std::exchange(owner_, nullptr);  // it gets the reason, whatever the write does
  if (!alert.front().empty()) write(alert, false);
  close();
  if (owner != nullptr) owner->on_closed(*this, why);
}

// The owner notices nothing: its frames continue to wait, for the next socket.
void Connection::reconnect_in_plain_text() {
  channel_.reset();
  offers_tls_ = false;
  is_open_ = false;
  received_bytes_ = 0;
  context_.descriptors.remove(std::exchange(descriptor_, -1));
  uv_close(reinterpret_cast<uv_handle_t*>(&handle_), [](uv_handle_t* handle) {
    auto& connection = *static_cast<Connection*>(handle->data);
    if (connection.closing_) return connection.release();
    uv_tcp_init(connection.context_.loop, &connection.handle_);
    connection.handle_.data = &connection;
    connection.begin_connect(reinterpret_cast<const sockaddr*>(&connection.socket_address_));
  });
}

// The end of a write calls `flush` again.
void Connection::flush_encrypted() {
  if (!channel_->is_established() || writes_under_way_ > 0) return;
  std::vector<Bytes> wire(1);
  Bytes small;
  Status status;
  size_t whole_frames = 0;
  for (size_t room = kEncryptedAhead; status && room > 0 && whole_frames < pending_.size();) {
    const ByteView rest = ByteView(pending_[whole_frames]).subspan(encrypted_of_first_);
    const ByteView part = rest.first(std::min(rest.size(), room));
    if (part.size() < kSmallFrame) {
      small.insert(small.end(), part.begin(), part.end());
    } else {
      status = channel_->encrypt(std::exchange(small, Bytes()), wire.front());
      if (status) status = channel_->encrypt(part, wire.front());
    }
    room -= part.size();
    pending_bytes_ -= part.size();
    encrypted_of_first_ = part.size() < rest.size() ? encrypted_of_first_ + part.size() : 0;
    if (encrypted_of_first_ == 0) whole_frames++;
  }
  if (status) status = channel_->encrypt(small, wire.front());
  if (!status) return fail(status);
  pending_.erase(pending_.begin(), pending_.begin() + static_cast<ptrdiff_t>(whole_frames));
  write(wire, !pending_.empty());
}

// A socket that is closed with unread bytes is reset, and the other side may lose the answer with it.
void Connection::reject(Bytes answer) {
  is_rejected_ = true;
  channel_.reset();
  std::vector<Bytes> wire;
  wire.push_back(std::move(answer));
  if (!wire.front().empty()) write(wire, false);
  if (!closing_) ::shutdown(descriptor_, SHUT_WR);
}

const tls::Peer* Connection::peer() const {
  return channel_ && channel_->is_established() ? &channel_->peer() : nullptr;
}

}  // namespace dqlite::raft::net
