#include "extension/server/gateway/client_socket.h"

#include <fcntl.h>
#include <linux/sockios.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/time.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/descriptor_table.h"

namespace dqlite::extension {
namespace {

constexpr size_t kBufferSize = 16 << 10;
constexpr size_t kKeptBody = 1 << 20;
constexpr int kProtocolMs = 10000;  // how long the client's first word may take

// A negative time-out never expires.
Deadline deadline_after(int timeout_ms) {
  return timeout_ms < 0 ? Deadline::max() : Clock::now() + std::chrono::milliseconds(timeout_ms);
}

}  // namespace

ClientSocket::ClientSocket(raft::net::ClientArrival arrival, base::Descriptors& descriptors,
                           const Service& service, int timeout_ms)
    : descriptor_(arrival.descriptor),
      stream_(std::move(arrival.stream)),
      rights_(arrival.rights),
      descriptors_(descriptors),
      service_(service),
      timeout_ms_(timeout_ms),
      buffer_(std::move(arrival.first_bytes)),
      end_(buffer_.size()) {
  try {
    buffer_.resize(std::max(kBufferSize, buffer_.size()));
  } catch (...) {
    base::close_descriptor(descriptor_);  // a constructor that throws has no destructor call
    throw;
  }
  descriptors_.add(descriptor_);
  ::fcntl(descriptor_, F_SETFL, ::fcntl(descriptor_, F_GETFL) & ~O_NONBLOCK);

  const timeval interval{base::kLostSocketInterval.count(), 0};
  ::setsockopt(descriptor_, SOL_SOCKET, SO_RCVTIMEO, &interval, sizeof(interval));
}

ClientSocket::~ClientSocket() {
  descriptors_.remove(descriptor_);
  base::close_descriptor(descriptor_);
}

// An encrypted socket never blocks in the read, so that it notices when the client's key is no longer trusted.
ClientSocket::Arrival ClientSocket::fill(int timeout_ms) {
  const bool blocks = timeout_ms < 0 && !stream_.is_encrypted();
  const Deadline deadline = deadline_after(timeout_ms);
  ssize_t size = 0;
  do {
    if (!blocks && !stream_.wait_for_input(descriptor_, deadline)) return Arrival::kIdle;
    size = stream_.receive(descriptor_, buffer_, blocks ? 0 : MSG_DONTWAIT);
  } while (size < 0 && (errno == EINTR || errno == EAGAIN));
  if (size <= 0) return Arrival::kClosed;
  begin_ = 0;
  end_ = static_cast<size_t>(size);
  return Arrival::kWhole;
}

ClientSocket::Arrival ClientSocket::read(Bytes& out, uint64_t size, int first_timeout_ms) {
  int timeout_ms = first_timeout_ms;
  while (out.size() < size) {
    if (buffered() == 0) {
      if (const Arrival arrival = fill(timeout_ms); arrival != Arrival::kWhole) return arrival;
    }
    const size_t part = std::min<size_t>(size - out.size(), buffered());
    const auto begin = buffer_.begin() + static_cast<ptrdiff_t>(begin_);
    out.insert(out.end(), begin, begin + static_cast<ptrdiff_t>(part));
    begin_ += part;
    timeout_ms = timeout_ms_;
  }
  return Arrival::kWhole;
}

ClientSocket::Arrival ClientSocket::receive_protocol(uint64_t& protocol) {
  body_.clear();
  const Arrival arrival = read(body_, sizeof(protocol), kProtocolMs);
  if (arrival == Arrival::kWhole) protocol = codec::Reader(body_).u64();
  return arrival;
}

ClientSocket::Arrival ClientSocket::receive(int idle_ms) {
  if (is_stuck_) return Arrival::kClosed;
  is_idle_ = buffered() == 0 && !stream_.has_input();
  if (body_.capacity() > kKeptBody) Bytes().swap(body_);
  body_.clear();
  Arrival arrival = read(body_, codec::kMessageHeaderSize, idle_ms);
  is_idle_ = arrival == Arrival::kClosed;
  if (arrival != Arrival::kWhole) return body_.empty() ? arrival : Arrival::kClosed;
  header_ = codec::read_message_header(body_);
  if (header_.body_size > kLongestRequest) return Arrival::kTooLong;
  body_.clear();
  arrival = read(body_, header_.body_size, timeout_ms_);
  return arrival == Arrival::kWhole ? arrival : Arrival::kClosed;
}

bool ClientSocket::skip_body() {
  for (uint64_t left = header_.body_size; left > 0;) {
    if (buffered() == 0 && fill(timeout_ms_) != Arrival::kWhole) return false;
    const size_t part = std::min<uint64_t>(left, buffered());
    begin_ += part;
    left -= part;
  }
  return true;
}

bool ClientSocket::send(ByteView bytes) {
  const auto wait = [this] {
    return base::wait_for_socket(descriptor_, POLLOUT, deadline_after(timeout_ms_));
  };
  is_stuck_ = is_stuck_ || stream_.send(descriptor_, bytes, wait) != 0;
  return !is_stuck_;
}

// A client that waits sends nothing but INTERRUPT. Anything else that has arrived is the next request.
ClientSocket::Interest ClientSocket::poll_interest() {
  if (is_stuck_) return Interest::kGone;
  pollfd polled{descriptor_, POLLIN | POLLRDHUP, 0};
  if (stream_.has_input() || ::poll(&polled, 1, 0) > 0) {
    if ((polled.revents & ~POLLIN) != 0 || !stream_.failure().is_ok()) return Interest::kGone;
    if (buffered() < codec::kMessageHeaderSize) {
      std::copy(buffer_.begin() + static_cast<ptrdiff_t>(begin_),
                buffer_.begin() + static_cast<ptrdiff_t>(end_), buffer_.begin());
      end_ = buffered();
      begin_ = 0;
      const ssize_t size = stream_.receive(descriptor_, std::span(buffer_).subspan(end_), MSG_DONTWAIT);
      if (size > 0) end_ += static_cast<size_t>(size);
    }
  }
  const Interest otherwise = service_.is_over() ? Interest::kNodeStops : Interest::kAnswer;
  if (buffered() < codec::kMessageHeaderSize) return otherwise;
  const codec::MessageHeader next =
      codec::read_message_header(ByteView(buffer_).subspan(begin_, codec::kMessageHeaderSize));
  const bool interrupts = next.type == static_cast<uint8_t>(codec::RequestType::kInterrupt);
  return interrupts ? Interest::kInterrupt : otherwise;
}

// Later requests are refused, so a reset may cut their answers off.
bool ClientSocket::end_by_reset() {
  if (resets_ || base::readable_descriptor(descriptor_) < 0) return true;
  int unacknowledged = 0;
  if (!is_idle_ || ::ioctl(descriptor_, SIOCOUTQ, &unacknowledged) != 0 || unacknowledged != 0) return false;
  const linger at_once{1, 0};
  ::setsockopt(base::writable_descriptor(descriptor_), SOL_SOCKET, SO_LINGER, &at_once, sizeof(at_once));
  resets_ = true;
  return true;
}

void ClientSocket::hang_up() const {
  ::shutdown(base::writable_descriptor(descriptor_), SHUT_RD);
}

}  // namespace dqlite::extension
