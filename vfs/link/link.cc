#include "vfs/link/link.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

namespace dqlite::vfs {
namespace {

constexpr size_t kInputStep = 32 << 10;
constexpr size_t kMostDescriptors = 2;

struct alignas(cmsghdr) ControlData {
  char bytes[CMSG_SPACE(kMostDescriptors * sizeof(int))];
};

ssize_t send_with(int socket, std::span<uint8_t> bytes, std::span<const int> descriptors) {
  iovec data{bytes.data(), bytes.size()};
  msghdr message{};
  message.msg_iov = &data;
  message.msg_iovlen = 1;
  ControlData control{};
  if (!descriptors.empty()) {
    message.msg_control = &control;
    message.msg_controllen = CMSG_SPACE(descriptors.size_bytes());
    cmsghdr* head = CMSG_FIRSTHDR(&message);
    head->cmsg_level = SOL_SOCKET;
    head->cmsg_type = SCM_RIGHTS;
    head->cmsg_len = CMSG_LEN(descriptors.size_bytes());
    std::memcpy(CMSG_DATA(head), descriptors.data(), descriptors.size_bytes());
  }
  return ::sendmsg(socket, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
}

}  // namespace

Link::Link(HeldDescriptor socket, const sharing::Hello& hello)
    : socket_(std::move(socket)), output_(sharing::kPreamble.begin(), sharing::kPreamble.end()) {
  queue(hello);
}

Link::Link(HeldDescriptor socket, Bytes first_bytes)
    : socket_(std::move(socket)), input_(std::move(first_bytes)), end_(input_.size()) {}

Status Link::broken(const std::string& reason) {
  is_broken_ = true;
  shut_down();
  return {Code::kIo, reason};
}

bool Link::wait(short events, Deadline deadline) {
  pollfd watched{socket_.number(), events, 0};
  if (watched.fd < 0) return true;
  for (;;) {
    const Deadline now = Clock::now();
    const int64_t left = std::chrono::nanoseconds(std::max(deadline, now) - now).count();
    const timespec timeout{left / std::nano::den, left % std::nano::den};
    const int ready = ::ppoll(&watched, 1, deadline == Deadline::max() ? nullptr : &timeout, nullptr);
    if (ready >= 0 || errno != EINTR) return ready != 0;
  }
}

Status Link::flush(Deadline deadline, std::span<const int> descriptors) {
  if (is_broken_ || !socket_.is_ours()) return broken("the connection was closed");
  for (std::span<uint8_t> rest = output_; !rest.empty();) {
    const ssize_t sent = send_with(socket_.number(), rest, descriptors);
    if (sent >= 0) {
      rest = rest.subspan(static_cast<size_t>(sent));
      descriptors = {};
    } else if (errno != EAGAIN && errno != EINTR) {
      return broken(std::strerror(errno));
    } else if (!wait(POLLOUT, deadline)) {
      return broken("it takes no more data");
    }
  }
  output_.clear();
  return Status::ok();
}

Status Link::read_some() {
  if (!socket_.is_ours()) return broken("the connection was closed");
  iovec data{input_.data() + end_, input_.size() - end_};
  ControlData control{};
  msghdr message{};
  message.msg_iov = &data;
  message.msg_iovlen = 1;
  message.msg_control = &control;
  message.msg_controllen = sizeof(control);
  const ssize_t got = ::recvmsg(socket_.number(), &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
  if (got == 0) return broken("it closed the connection");
  if (got < 0) return errno == EAGAIN || errno == EINTR ? Status::ok() : broken(std::strerror(errno));
  end_ += static_cast<size_t>(got);
  last_heard_ = Clock::now();
  const cmsghdr* head = CMSG_FIRSTHDR(&message);
  if (head == nullptr || head->cmsg_level != SOL_SOCKET || head->cmsg_type != SCM_RIGHTS) return Status::ok();
  descriptors_.clear();
  for (size_t at = 0; CMSG_LEN(at) < head->cmsg_len; at += sizeof(int)) {
    int descriptor = -1;
    std::memcpy(&descriptor, CMSG_DATA(head) + at, sizeof(int));
    descriptors_.emplace_back(descriptor);
  }
  return Status::ok();
}

// Reads until `size` bytes are unread. The buffer grows with what arrives, and not with what is claimed.
Status Link::fill(size_t size, Deadline deadline) {
  while (end_ - begin_ < size) {
    if (begin_ != 0) {
      std::memmove(input_.data(), input_.data() + begin_, end_ - begin_);
      end_ -= std::exchange(begin_, 0);
    }
    if (input_.size() < std::max(end_ + 1, kInputStep)) input_.resize(std::max(2 * end_, kInputStep));
    if (!wait(POLLIN, deadline)) return {Code::kTimeout, "no answer"};
    if (Status status = read_some(); !status) return status;
  }
  return Status::ok();
}

Result<sharing::Hello> Link::receive_greeting(Deadline deadline) {
  if (Status status = fill(sharing::kPreamble.size(), deadline); !status) return status;
  if (!std::equal(sharing::kPreamble.begin(), sharing::kPreamble.end(), input_.data() + begin_))
    return broken("it speaks another protocol");
  begin_ += sharing::kPreamble.size();
  const Result<sharing::Frame> frame = receive(deadline);
  return frame ? sharing::decode<sharing::Hello>(*frame) : frame.status();
}

Result<sharing::Frame> Link::receive(Deadline deadline) {
  if (Status status = fill(sharing::kFrameHeadBytes, deadline); !status) return status;
  const Result<size_t> size = sharing::frame_size(ByteView(input_).subspan(begin_, end_ - begin_));
  if (!size) return broken(size.status().sentence());
  if (Status status = fill(*size, deadline); !status) return status;
  Result<sharing::Frame> frame = sharing::open_frame(ByteView(input_).subspan(begin_, *size));
  if (!frame) return broken(frame.status().sentence());
  begin_ += *size;
  return frame;
}

std::vector<HeldDescriptor> Link::take_descriptors() {
  return std::exchange(descriptors_, std::vector<HeldDescriptor>());
}

void Link::shut_down() {
  if (socket_.is_ours()) ::shutdown(socket_.number(), SHUT_RDWR);
}

void Link::wait_for_bytes(Deadline deadline) {
  wait(POLLIN, deadline);
}

bool Link::wait_ended(Deadline deadline) {
  return wait(POLLRDHUP, deadline) || !socket_.is_ours();
}

}  // namespace dqlite::vfs
