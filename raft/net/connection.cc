#include "raft/net/connection.h"

#include <fcntl.h>
#include <netinet/tcp.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "codec/base/io/descriptor_table.h"
#include "raft/net/libuv_calls.h"
#include "raft/net/local_peer.h"
#include "raft/net/resolver.h"

namespace dqlite::raft::net {
namespace {

constexpr unsigned kKeepAliveSeconds = 30;
constexpr uint64_t kLastFramesMs = 3000;  // time for the other side to take what is left when this one closes
// Acknowledgements are delayed anew after so many bytes, if these came in smaller reads.
constexpr size_t kSmallRead = 2048;

// A member answers on another connection. So TCP sees no dialogue, and would acknowledge each message within
// read(), before the message is handled. The kernel ends this mode at each pause (tcp(7)).
void delay_acknowledgements(int socket) {
  const int off = 0;
  (void)::setsockopt(socket, IPPROTO_TCP, TCP_QUICKACK, &off, sizeof(off));
}

Connection& of(uv_handle_t* handle) {
  return *static_cast<Connection*>(handle->data);
}

void drop_front(std::vector<uv_buf_t>& buffers, size_t bytes) {
  auto first = buffers.begin();
  while (first != buffers.end() && bytes >= first->len) bytes -= (first++)->len;
  buffers.erase(buffers.begin(), first);
  if (buffers.empty()) return;
  buffers.front().base += bytes;
  buffers.front().len -= bytes;
}

// Of frames that wait, at most so much is encrypted ahead of the socket.
constexpr size_t kEncryptedAhead = 256 << 10;
constexpr size_t kSmallFrame = 4 << 10;  // smaller ones share a record

}  // namespace

struct Connection::WriteRequest {
  uv_write_t request{};
  Connection* connection = nullptr;
  std::vector<Bytes> frames;
};

void Context::flush_all() {
  std::vector<Connection*> connections;
  connections.swap(unflushed);
  for (Connection*& connection : connections) connection->flush();
}

Connection::Connection(Context& context, ConnectionOwner& owner)
    : context_(context), owner_(&owner), offers_tls_(context.security.keyring != nullptr) {
  uv_tcp_init(context.loop, &handle_);
  handle_.data = this;
  began_ms_ = uv_now(context.loop);
}

Connection* Connection::connect(Context& context, ConnectionOwner& owner, const base::Address& address,
                                unsigned choice) {
  auto* connection = new Connection(context, owner);
  connection->peer_text_ = address.text();
  if (const std::optional<base::SocketAddress> numeric = base::numeric_socket_address(address)) {
    if (numeric->family() == AF_INET6) context.has_ipv6_peer = true;
    connection->begin_connect(*numeric);
  } else {
    connection->resolve(address, choice);
  }
  return connection;
}

Connection* Connection::accept(Context& context, ConnectionOwner& owner, int descriptor) {
  auto* connection = new Connection(context, owner);
  if (uv_tcp_open(&connection->handle_, descriptor) != 0) {
    base::close_descriptor(descriptor);
    connection->close();
    return nullptr;
  }
  if (!has_own_libuv()) base::release_descriptor(descriptor);  // a shared libuv closes it without the table

  connection->note_descriptor();
  connection->is_accepted_ = true;
  connection->peer_text_ = base::SocketAddress::remote_end(descriptor).numeric().host;
  connection->owner_ = nullptr;  // the owner does not have the pointer yet
  connection->begin_reading();
  if (connection->closing_) return nullptr;
  connection->owner_ = &owner;
  return connection;
}

void Connection::resolve(const base::Address& address, unsigned choice) {
  references_++;
  const auto resolved = [this, address, choice](const Result<base::SocketAddresses>& found) {
    is_resolving_ = false;
    began_ms_ = uv_now(context_.loop);
    if (closing_) return release();
    if (!found) {
      fail(found.status());
      return release();
    }

    const base::SocketAddress& chosen = (*found)[choice % found->size()];
    if (chosen.family() == AF_INET6) {
      const auto ipv4 = std::ranges::find(*found, AF_INET, &base::SocketAddress::family);
      if (ipv4 != found->end()) ipv4_fallback_ = *ipv4;
      if (!ipv4_fallback_) context_.has_ipv6_peer = true;
    }
    begin_connect(chosen);
    release();
  };
  Status asked = net::resolve(context_.loop, address, resolved);
  is_resolving_ = asked.is_ok();
  if (asked) return;
  references_--;
  fail_later(asked);
}

void Connection::begin_connect(const base::SocketAddress& address) {
  remote_address_ = address.numeric();
  socket_address_ = address;
  connect_request_.data = this;
  const auto connected = [](uv_connect_t* request, int code) {
    Connection& connection = *static_cast<Connection*>(request->data);
    if (connection.closing_) return;
    const std::optional<base::SocketAddress> fallback =
        std::exchange(connection.ipv4_fallback_, std::nullopt);
    if (code != 0 && fallback) {
      connection.socket_address_ = *fallback;
      return connection.reconnect();
    }
    if (code != 0) {
      connection.fail({Code::kIo, "cannot connect to " + connection.peer_text_ + ": " + uv_strerror(code)});
      return;
    }
    connection.begin_reading();
    if (!connection.closing_ && connection.offers_tls_)
      connection.begin_tls(tls::SecureChannel::Side::kConnector);
    if (std::exchange(connection.was_connected_, true)) return connection.flush();
    if (connection.owner_ != nullptr) connection.owner_->on_connected(connection);
  };
  const int code = uv_tcp_connect(&connect_request_, &handle_, address.get(), connected);
  note_descriptor();
  if (code == 0) return;
  fail_later({Code::kIo, "cannot connect to " + peer_text_ + ": " + uv_strerror(code)});
}

// Reports a failure in the loop's next iteration: inside `connect` the owner does not have the pointer yet.
void Connection::fail_later(const Status& why) {
  struct Later {
    uv_timer_t timer{};
    Connection* connection = nullptr;
    Status why;
  };
  auto* later = new Later{{}, this, why};
  uv_timer_init(context_.loop, &later->timer);
  later->timer.data = later;
  references_++;
  const auto fired = [](uv_timer_t* timer) {
    auto* due = static_cast<Later*>(timer->data);
    due->connection->fail(due->why);
    due->connection->release();
    uv_close(reinterpret_cast<uv_handle_t*>(timer),
             [](uv_handle_t* closed) { delete static_cast<Later*>(closed->data); });
  };
  uv_timer_start(&later->timer, fired, 0, 0);
}

void Connection::note_descriptor() {
  uv_os_fd_t descriptor = -1;
  if (uv_fileno(reinterpret_cast<uv_handle_t*>(&handle_), &descriptor) != 0) return;
  descriptor_ = descriptor;
  context_.descriptors.add(descriptor_);
}

void Connection::begin_reading() {
  uv_tcp_nodelay(&handle_, 1);
  uv_tcp_keepalive(&handle_, 1, kKeepAliveSeconds);
  is_open_ = is_paused_ = true;
  resume_reading();
}

// libuv answers an empty buffer with UV_ENOBUFS, and leaves the bytes in the socket.
void Connection::resume_reading() {
  if (closing_ || !std::exchange(is_paused_, false)) return;
  const auto allocate = [](uv_handle_t* handle, size_t, uv_buf_t* buffer) {
    std::vector<char>& shared = of(handle).context_.read_buffer;
    *buffer = uv_buf_init(shared.data(), static_cast<unsigned>(of(handle).read_size(shared.size())));
  };
  const auto read = [](uv_stream_t* stream, ssize_t size, const uv_buf_t* buffer) {
    Connection& connection = of(reinterpret_cast<uv_handle_t*>(stream));
    if (connection.closing_ || size == 0) return;
    connection.references_++;  // the owner may close the connection meanwhile
    if (size > 0) {
      connection.received({reinterpret_cast<const uint8_t*>(buffer->base), static_cast<size_t>(size)});
    } else if (buffer->len == 0 && size == UV_ENOBUFS) {
      connection.is_paused_ = true;
      uv_read_stop(stream);
    } else {
      connection.input_ended(static_cast<int>(size));
    }
    connection.release();
  };
  const int code = uv_read_start(reinterpret_cast<uv_stream_t*>(&handle_), allocate, read);
  if (code != 0) fail({Code::kIo, peer_text_ + ": " + uv_strerror(code)});
}

size_t Connection::read_size(size_t most) {
  const bool needs_proof = offers_tls_ || (context_.owners_directory && !has_first_bytes_);
  const bool is_limited = needs_proof && owner_ != nullptr && peer() == nullptr;
  return is_limited ? std::min(most, owner_->bytes_wanted(*this)) : most;
}

void Connection::input_ended(int code) {
  if (code != UV_EOF) return fail({Code::kIo, peer_text_ + ": " + uv_strerror(code)});
  if (const Status refusal = channel_ ? channel_->end_of_input() : Status::ok(); !refusal.is_ok())
    return fail_handshake(refusal);
  fail({Code::kIo, peer_text_ + ": connection closed by peer"});
}

void Connection::received(ByteView bytes) {
  const bool asks_for_tls = is_accepted_ && received_bytes_ == 0 && bytes.front() == tls::kHandshakeRecord;
  if (bytes.size() < kSmallRead && received_bytes_ % kSmallRead < bytes.size())
    delay_acknowledgements(descriptor_);
  received_bytes_ += bytes.size();
  if (is_rejected_) return;
  if (asks_for_tls && offers_tls_) begin_tls(tls::SecureChannel::Side::kAcceptor);
  channel_ ? received_encrypted(bytes) : received_plain(bytes);
}

void Connection::received_plain(ByteView bytes) {
  if (!std::exchange(has_first_bytes_, true) && owner_ != nullptr) owner_->on_first_bytes(*this, bytes);
  if (closing_ || is_rejected_) return;
  reader_.append(bytes);
  deliver_frames();
}

void Connection::deliver_frames() {
  while (owner_ != nullptr) {
    Result<std::optional<Frame>> next = reader_.next();
    if (!next) return fail(next.status().in(peer_text_));
    if (!*next) break;
    owner_->on_frame(*this, **next);
  }
  if (owner_ == nullptr) return;
  if (const std::optional<FrameType> type = reader_.unfinished()) owner_->on_partial(*this, *type);
}

void Connection::send(Bytes frame) {
  if (closing_ || close_when_sent_) return;
  if (pending_.empty()) context_.unflushed.push_back(this);
  pending_bytes_ += frame.size();
  pending_.push_back(std::move(frame));
}

void Connection::flush() {
  if (closing_ || !is_open_ || pending_.empty()) return;
  if (channel_) return flush_encrypted();
  pending_bytes_ = 0;
  write(pending_, false);
}

void Connection::write(std::vector<Bytes>& buffers, bool calls_back) {
  std::vector<uv_buf_t> parts;
  parts.reserve(buffers.size());
  for (Bytes& buffer : buffers)
    parts.push_back(
        uv_buf_init(reinterpret_cast<char*>(buffer.data()), static_cast<unsigned>(buffer.size())));
  auto* stream = reinterpret_cast<uv_stream_t*>(&handle_);
  // The socket mostly takes everything at once. Then no request is allocated, and what is polled does not
  // change.
  const int taken = calls_back ? 0 : uv_try_write(stream, parts.data(), static_cast<unsigned>(parts.size()));
  if (taken < 0 && taken != UV_EAGAIN) return fail({Code::kIo, peer_text_ + ": " + uv_strerror(taken)});
  drop_front(parts, taken > 0 ? static_cast<size_t>(taken) : 0);
  if (parts.empty()) {
    buffers.clear();
    if (close_when_sent_ && queued_bytes() == 0) close();
    return;
  }
  auto* write = new WriteRequest;
  write->connection = this;
  write->request.data = write;
  write->frames.swap(buffers);
  writes_under_way_++;
  const auto written = [](uv_write_t* request, int code) {
    std::unique_ptr<WriteRequest> done(static_cast<WriteRequest*>(request->data));
    Connection& connection = *done->connection;
    connection.writes_under_way_--;
    if (connection.closing_ || !connection.is_open_) return;
    if (code != 0) return connection.fail({Code::kIo, connection.peer_text_ + ": " + uv_strerror(code)});
    if (connection.channel_) connection.flush();
    if (connection.close_when_sent_ && connection.queued_bytes() == 0) connection.close();
  };
  const int code =
      uv_write(&write->request, stream, parts.data(), static_cast<unsigned>(parts.size()), written);
  if (code == 0) return;
  writes_under_way_--;
  delete write;
  fail({Code::kIo, peer_text_ + ": " + uv_strerror(code)});
}

size_t Connection::queued_bytes() const {
  return pending_bytes_ + uv_stream_get_write_queue_size(reinterpret_cast<const uv_stream_t*>(&handle_));
}

void Connection::fail(const Status& why) {
  if (closing_) return;
  ConnectionOwner* owner = owner_;
  references_++;
  close();
  if (owner != nullptr) owner->on_closed(*this, why);
  release();
}

void Connection::close_when_sent() {
  if (closing_) return;
  close_when_sent_ = true;
  owner_ = nullptr;
  uv_read_stop(reinterpret_cast<uv_stream_t*>(&handle_));
  if (pending_.empty() && writes_under_way_ == 0) return close();
  start_close_timer();
}

void Connection::start_close_timer() {
  uv_timer_init(context_.loop, &timeout_);
  timeout_.data = this;
  has_close_timer_ = true;
  references_++;
  const auto over = [](uv_timer_t* timer) { static_cast<Connection*>(timer->data)->close(); };
  uv_timer_start(&timeout_, over, kLastFramesMs, 0);
}

// The socket is duplicated: libuv closes its own descriptor, and the connection stays up while another one is
// open.
ClientArrival Connection::hand_over(ByteView first_bytes) {
  ClientArrival arrival{.first_bytes = Bytes(first_bytes.begin(), first_bytes.end())};
  if (channel_) arrival.rights = channel_->peer().rights;
  arrival.stream = base::SocketStream(std::move(channel_));
  arrival.descriptor = base::open_descriptor(
      [this] { return ::fcntl(base::readable_descriptor(descriptor_), F_DUPFD_CLOEXEC, 0); });
  close();
  return arrival;
}

void Connection::close() {
  if (closing_) return;
  closing_ = true;
  owner_ = nullptr;
  std::erase(context_.unflushed, this);
  pending_.clear();
  if (descriptor_ >= 0) context_.descriptors.remove(descriptor_);
  const auto closed = [](uv_handle_t* handle) { of(handle).release(); };
  // A handle that is closing for `reconnect` is released there.
  auto* handle = reinterpret_cast<uv_handle_t*>(&handle_);
  if (uv_is_closing(handle) == 0) uv_close(handle, closed);
  if (has_close_timer_) uv_close(reinterpret_cast<uv_handle_t*>(&timeout_), closed);
}

void Connection::release() {
  if (--references_ == 0) delete this;
}

// --- encryption: the handshake, and the way of bytes through the SecureChannel ---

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

void Connection::reconnect_in_plain_text() {
  channel_.reset();
  offers_tls_ = false;
  is_open_ = false;
  received_bytes_ = 0;
  reconnect();
}

// The owner notices nothing: its frames continue to wait, for the next socket.
void Connection::reconnect() {
  context_.descriptors.remove(std::exchange(descriptor_, -1));
  uv_close(reinterpret_cast<uv_handle_t*>(&handle_), [](uv_handle_t* handle) {
    auto& connection = *static_cast<Connection*>(handle->data);
    if (connection.closing_) return connection.release();
    uv_tcp_init(connection.context_.loop, &connection.handle_);
    connection.handle_.data = &connection;
    connection.begin_connect(connection.socket_address_);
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
  if (!closing_) ::shutdown(base::writable_descriptor(descriptor_), SHUT_WR);
}

Status Connection::check_user() const {
  return context_.owners_directory ? check_local_peer(descriptor_, *context_.owners_directory) : Status::ok();
}

Status Connection::check_reached() const {
  if (!context_.owners_directory) return Status::ok();
  return check_reached_user(descriptor_, *context_.owners_directory, peer_text_);
}

const tls::Peer* Connection::peer() const {
  return channel_ && channel_->is_established() ? &channel_->peer() : nullptr;
}

}  // namespace dqlite::raft::net
