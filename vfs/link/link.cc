#include "vfs/link/link.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "codec/base/net/unix_socket.h"

namespace dqlite::vfs {
namespace {

// A guest receives only short replies, and each page of a new buffer costs it a page fault.
constexpr size_t kSmallInput = 1 << 10;
constexpr size_t kInputStep = 16 << 10;
constexpr const char* kSendTimedOut = "timed out sending data";

}  // namespace

Link::Link(HeldDescriptor socket, const sharing::Hello& hello, base::SocketStream stream)
    : socket_(std::move(socket)),
      stream_(std::move(stream)),
      output_(sharing::kPreamble.begin(), sharing::kPreamble.end()) {
  queue(hello);
}

Link::Link(HeldDescriptor socket, Bytes first_bytes, base::SocketStream stream)
    : socket_(std::move(socket)),
      stream_(std::move(stream)),
      input_(std::move(first_bytes)),
      end_(input_.size()) {}

Status Link::broken(const std::string& reason) {
  is_broken_ = true;
  shut_down();
  return {Code::kIo, reason};
}

bool Link::wait(short events, Deadline deadline) {
  return base::wait_for_socket(socket_.number(), events, deadline);
}

Status Link::flush(Deadline deadline, std::span<const int> descriptors) {
  if (is_broken_ || !socket_.is_ours()) return broken("the connection was closed");
  size_t sent = 0;
  while (!descriptors.empty() && sent == 0) {
    const ssize_t count = base::send_with_descriptors(socket_.number(), output_, descriptors);
    if (count < 0 && errno != EAGAIN && errno != EINTR) return broken(std::strerror(errno));
    if (count < 0 && !wait(POLLOUT, deadline)) return broken(kSendTimedOut);
    sent = static_cast<size_t>(std::max<ssize_t>(count, 0));
  }
  const int error = stream_.send(socket_.number(), ByteView(output_).subspan(sent),
                                 [this, deadline] { return wait(POLLOUT, deadline); });
  if (error != 0) return broken(error == ETIMEDOUT ? kSendTimedOut : stream_.reason_of(error));
  output_.clear();
  return Status::ok();
}

Status Link::read_some() {
  if (!socket_.is_ours()) return broken("the connection was closed");
  const std::span<uint8_t> room = std::span(input_).subspan(end_);
  const ssize_t got = stream_.is_encrypted() ? stream_.receive(socket_.number(), room, MSG_DONTWAIT)
                                             : receive_with_descriptors(room);
  if (got == 0) return broken("the peer closed the connection");
  if (got < 0) return errno == EAGAIN || errno == EINTR ? Status::ok() : broken(stream_.reason_of(errno));
  end_ += static_cast<size_t>(got);
  last_heard_ = Clock::now();
  return Status::ok();
}

ssize_t Link::receive_with_descriptors(std::span<uint8_t> out) {
  base::PassedDescriptors passed{};
  const ssize_t got = base::receive_with_descriptors(socket_.number(), out, passed);
  if (passed[0] >= 0) descriptors_.clear();
  for (const int descriptor : passed) {
    if (descriptor >= 0) descriptors_.emplace_back(descriptor);
  }
  return got;
}

// Reads until `size` bytes are unread. The buffer grows with what arrives, and not with what is claimed.
Status Link::fill(size_t size, Deadline deadline) {
  while (end_ - begin_ < size) {
    if (begin_ != 0) {
      std::memmove(input_.data(), input_.data() + begin_, end_ - begin_);
      end_ -= std::exchange(begin_, 0);
    }
    const size_t least = size <= kSmallInput ? kSmallInput : kInputStep;
    if (input_.size() < std::max(end_ + 1, least)) input_.resize(std::max(2 * end_, least));
    if (!stream_.wait_for_input(socket_.number(), deadline))
      return {Code::kTimeout, "timed out waiting for a response"};
    DQLITE_TRY(read_some());
  }
  return Status::ok();
}

Result<sharing::Hello> Link::receive_hello(Deadline deadline) {
  DQLITE_TRY(fill(sharing::kPreamble.size(), deadline));
  if (!std::equal(sharing::kPreamble.begin(), sharing::kPreamble.end(), input_.data() + begin_))
    return broken("the peer uses a different protocol");
  begin_ += sharing::kPreamble.size();
  const Result<sharing::Frame> frame = receive(deadline);
  return frame ? sharing::decode<sharing::Hello>(*frame) : frame.status();
}

Result<sharing::Frame> Link::receive(Deadline deadline) {
  DQLITE_TRY(fill(sharing::kFrameHeadBytes, deadline));
  const Result<size_t> size = sharing::frame_size(ByteView(input_).subspan(begin_, end_ - begin_));
  if (!size) return broken(size.status().message());
  DQLITE_TRY(fill(*size, deadline));
  Result<sharing::Frame> frame = sharing::open_frame(ByteView(input_).subspan(begin_, *size));
  if (!frame) return broken(frame.status().message());
  begin_ += *size;
  return frame;
}

std::vector<HeldDescriptor> Link::take_descriptors() {
  return std::exchange(descriptors_, std::vector<HeldDescriptor>());
}

void Link::shut_down() {
  if (socket_.is_ours()) ::shutdown(socket_.number(), SHUT_RDWR);
}

bool Link::wait_ended(Deadline deadline) {
  return wait(POLLRDHUP, deadline) || !socket_.is_ours();
}

}  // namespace dqlite::vfs
