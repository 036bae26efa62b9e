#include "extension/archive/store/http_connection.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <string>
#include <utility>

#include "codec/base/socket_stream.h"
#include "extension/archive/store/texts.h"

namespace dqlite::extension::archive {
namespace {

constexpr int kWireBytes = 64 << 10;  // the most that one call encrypts, sends or receives
constexpr size_t kLeastBytesPerMs = 16;
constexpr std::chrono::milliseconds kCancelCheckInterval{50};
// A router may forget an idle connection without telling either side.
constexpr std::chrono::seconds kReusableFor{15};

}  // namespace

HttpConnection::HttpConnection(int socket, std::optional<raft::tls::HttpsChannel> tls)
    : socket_(socket), tls_(std::move(tls)) {
  const int yes = 1;
  ::setsockopt(socket, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof(yes));
  // Otherwise the kernel takes megabytes at once, and a slow upload looks like a silent server.
  ::setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &kWireBytes, sizeof(kWireBytes));
}

Status HttpConnection::exchange(std::string_view head, ByteView body, ResponseParser& parser,
                                std::chrono::milliseconds timeout, const IsCancelled& is_cancelled) {
  head_ = as_bytes(head);
  body_ = body;
  reusable_until_ = {};
  const Deadline began = Clock::now();
  Deadline deadline = began + timeout;
  Deadline next_check = began + kCancelCheckInterval;
  for (size_t moved = 0; !parser.is_complete();) {
    DQLITE_TRY(fill_wire());
    base::wait_for_socket(socket_.number(), can_send_ && !wire_.empty() ? POLLIN | POLLOUT : POLLIN,
                          next_check);
    const size_t sent = send_some();
    DQLITE_TRY_VALUE(const size_t received, receive_some(parser));
    const Deadline now = Clock::now();
    if (sent + received > 0) {
      moved += sent + received;
      deadline = timeout + std::min(now, began + std::chrono::milliseconds(moved / kLeastBytesPerMs));
    }
    if (parser.is_complete() || now < next_check) continue;
    if (is_cancelled && is_cancelled()) return cancelled();
    if (now >= deadline) return {Code::kTimeout, "timed out: the server is not responding, or is too slow"};
    next_check = now + kCancelCheckInterval;
  }
  if (has_unsent() && parser.response().status < 300)
    return {Code::kIo, "the server reported success before it had the whole request"};
  if (!has_unsent() && parser.keeps_connection()) reusable_until_ = Clock::now() + kReusableFor;
  return Status::ok();
}

Status HttpConnection::fill_wire() {
  if (!wire_.empty() || !has_unsent()) return Status::ok();
  ByteView& rest = head_.empty() ? body_ : head_;
  const ByteView part =
      rest.first(tls_ && !tls_->is_established() ? 0 : std::min<size_t>(rest.size(), kWireBytes));
  rest = rest.subspan(part.size());
  if (tls_) return tls_->encrypt(part, wire_);
  wire_.assign(part.begin(), part.end());
  return Status::ok();
}

// A failure is left to `receive_some`, which may still find the server's reason.
size_t HttpConnection::send_some() {
  if (!can_send_ || wire_.empty()) return 0;
  const ssize_t sent = ::send(socket_.number(), wire_.data(), wire_.size(), MSG_NOSIGNAL);
  if (sent < 0) {
    can_send_ = errno == EAGAIN || errno == EINTR;
    return 0;
  }
  wire_.erase(wire_.begin(), wire_.begin() + sent);
  return sent;
}

Result<size_t> HttpConnection::receive_some(ResponseParser& parser) {
  Bytes bytes(kWireBytes);
  const ssize_t size = ::recv(socket_.number(), bytes.data(), bytes.size(), 0);
  if (size < 0 && (errno == EAGAIN || errno == EINTR)) return size_t{0};
  if (size < 0) return Status(Code::kIo, std::string("connection lost: ") + std::strerror(errno));
  if (size == 0) parser.end_of_input();
  if (size == 0 && !parser.is_complete())
    return Status(Code::kIo, "connection lost: the server closed it without a complete response");
  bytes.resize(size);
  const Status decrypted = tls_ && size > 0 ? tls_->decrypt(std::exchange(bytes, {}), bytes) : Status::ok();
  DQLITE_TRY(parser.feed(bytes));
  if (!decrypted && !parser.is_complete()) return decrypted;
  return bytes.size();
}

}  // namespace dqlite::extension::archive
