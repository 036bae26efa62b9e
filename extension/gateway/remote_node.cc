#include "extension/gateway/remote_node.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <utility>

#include "codec/base/clock.h"

namespace dqlite::extension {
namespace {

using std::chrono::milliseconds;

// Answers are read in parts of this size, since the claimed length may be wrong and is not allocated at once.
constexpr size_t kAnswerPart = 1 << 20;

}  // namespace

Result<RemoteNode> RemoteNode::connect(const std::string& address, Clock::duration patience, Pause pause) {
  const Result<int> descriptor = connect_to(address, Clock::now() + patience, pause);
  if (!descriptor) return descriptor.status();
  const int yes = 1;
  ::setsockopt(*descriptor, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof(yes));
  return over(*descriptor, address, patience, std::move(pause));
}

Result<RemoteNode> RemoteNode::over(int descriptor, const std::string& name, Clock::duration patience,
                                    Pause pause) {
  RemoteNode node(descriptor, name, patience, std::move(pause));
  Bytes protocol;
  codec::Writer(protocol).u64(codec::kClientProtocol);
  if (Status sent = node.send(protocol); !sent) return sent;
  return node;
}

RemoteNode::RemoteNode(RemoteNode&& other) noexcept
    : descriptor_(std::exchange(other.descriptor_, -1)),
      process_(other.process_),
      name_(std::move(other.name_)),
      patience_(other.patience_),
      pause_(std::move(other.pause_)) {}

// A child that was forked meanwhile also has the socket, so closing it would not end the connection.
RemoteNode::~RemoteNode() {
  if (descriptor_ < 0) return;
  ::shutdown(own_descriptor(), SHUT_RDWR);
  ::close(descriptor_);
}

Status RemoteNode::wait_for(short events) {
  const Clock::time_point deadline = Clock::now() + patience_;
  while (true) {
    const auto left = std::chrono::duration_cast<milliseconds>(deadline - Clock::now());
    if (left.count() <= 0) return {Code::kTimeout, name_ + " did not answer in time"};
    pollfd polled{descriptor_, events, 0};
    if (::poll(&polled, 1, static_cast<int>(std::min(left, kPauseInterval).count())) > 0) return Status::ok();
    if (!pause_) continue;
    if (Status status = pause_(); !status) return status;
  }
}

Status RemoteNode::send(ByteView bytes) {
  while (!bytes.empty()) {
    const ssize_t sent = ::send(own_descriptor(), bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (sent >= 0) {
      bytes = bytes.subspan(static_cast<size_t>(sent));
    } else if (errno != EAGAIN) {
      return {Code::kUnknown, "the connection to " + name_ + " was lost: " + std::strerror(errno)};
    } else if (Status ready = wait_for(POLLOUT); !ready) {
      return ready;
    }
  }
  return Status::ok();
}

Status RemoteNode::read(Bytes& out, uint64_t size) {
  out.clear();
  while (out.size() < size) {
    const size_t before = out.size();
    out.resize(before + std::min<uint64_t>(size - before, kAnswerPart));
    const ssize_t got = ::recv(own_descriptor(), out.data() + before, out.size() - before, 0);
    out.resize(before + static_cast<size_t>(std::max<ssize_t>(got, 0)));
    if (got > 0) continue;
    if (got == 0) return {Code::kUnknown, name_ + " closed the connection before it had answered"};
    if (errno != EAGAIN) {
      return {Code::kUnknown, "the connection to " + name_ + " was lost: " + std::strerror(errno)};
    }
    if (Status ready = wait_for(POLLIN); !ready) return ready;
  }
  return Status::ok();
}

Result<ByteView> RemoteNode::receive(codec::ResponseType expected) {
  const Result<uint64_t> size = receive_head(expected);
  if (!size) return size.status();
  if (Status status = read(body_, *size); !status) return status;
  return ByteView(body_);
}

// Returns the size of the body that follows.
Result<uint64_t> RemoteNode::receive_head(codec::ResponseType expected) {
  if (Status status = read(body_, codec::kMessageHeaderSize); !status) return status;
  const codec::MessageHeader header = codec::read_message_header(body_);
  if (header.type == static_cast<uint8_t>(expected)) return header.body_size;
  if (header.type != static_cast<uint8_t>(codec::ResponseType::kFailure)) {
    return Status(Code::kCorrupt, name_ + " gave an answer of type " + std::to_string(header.type) +
                                      ", expected " + std::to_string(static_cast<int>(expected)));
  }
  if (Status status = read(body_, header.body_size); !status) return status;
  const Result<codec::ClientFailure> failure = codec::decode_failure(body_);
  if (!failure) return failure.status().in(name_);
  failure_code_ = failure->code;
  return Status(Code::kRefused, failure->message);
}

Result<ByteView> RemoteNode::ask(const codec::ClientRequest& request, codec::ResponseType expected) {
  if (Status status = send(codec::encode(request)); !status) return status;
  return receive(expected);
}

Result<uint64_t> RemoteNode::ask_for_parts(const codec::ClientRequest& request,
                                           codec::ResponseType expected) {
  if (Status status = send(codec::encode(request)); !status) return status;
  return receive_head(expected);
}

}  // namespace dqlite::extension
