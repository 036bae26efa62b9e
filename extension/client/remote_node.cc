#include "extension/client/remote_node.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <thread>
#include <utility>

#include "raft/net/local_peer.h"

namespace dqlite::extension {
namespace {

// Answers are read in parts of this size, since the claimed length may be wrong and is not allocated at once.
constexpr size_t kAnswerPart = 1 << 20;

// A node on this machine usually accepts a connection within this time. If it were shorter, `check_user` would more often
// take a round trip.
constexpr std::chrono::milliseconds kUsualAcceptTime{2};
constexpr std::chrono::microseconds kAcceptPollInterval{50};

}  // namespace

Result<RemoteNode> RemoteNode::connect(const std::string& address, const raft::tls::Security& security,
                                       Clock::duration timeout, Cancel is_cancelled, PacketSize packets) {
  DQLITE_TRY_VALUE(OpenedSocket socket,
                   connect_securely(address, security, Clock::now() + timeout, is_cancelled, packets));
  Result<RemoteNode> node = over(std::move(socket), address, timeout, std::move(is_cancelled));
  if (node) node->owners_directory_ = security.owners_directory;
  return node;
}

Result<RemoteNode> RemoteNode::over(OpenedSocket socket, const std::string& name, Clock::duration timeout,
                                    Cancel is_cancelled) {
  RemoteNode node(std::move(socket), name, timeout, std::move(is_cancelled));
  Bytes protocol;
  codec::Writer(protocol).u64(codec::kClientProtocol);
  DQLITE_TRY(node.send(protocol));
  return node;
}

// A child that was just forked may still have the socket, so closing it would not end the connection.
RemoteNode::~RemoteNode() {
  if (descriptor_.is_ours()) ::shutdown(own_descriptor(), SHUT_RDWR);
}

// The other end has no user until it is accepted.
Status RemoteNode::check_user() {
  const Deadline deadline = Clock::now() + kUsualAcceptTime;
  while (owners_directory_ && Clock::now() < deadline) {
    if (raft::net::check_reached_user(own_descriptor(), *owners_directory_, name_).is_ok()) {
      owners_directory_.reset();
      break;
    }
    std::this_thread::sleep_for(kAcceptPollInterval);
  }
  if (!owners_directory_) return trust_;

  // The first answer repeats the check, and has the reason if the node refuses this side.
  return ask({.type = codec::RequestType::kLeader}, codec::ResponseType::kServer).status();
}

Status RemoteNode::wait_for(short events) {
  return wait_or_cancel(descriptor_.number(), events, name_, Clock::now() + timeout_, is_cancelled_);
}

// A node that refuses this side's key has taken nothing. If this side stops trusting the node's key, the node may
// have taken the request.
Status RemoteNode::lost(int error) const {
  if (!has_answered_ && stream_.failure().code() == Code::kRefused) return stream_.failure();
  return {Code::kUnknown, "the connection to " + name_ + " was lost: " + stream_.reason_of(error)};
}

Status RemoteNode::send(ByteView bytes) {
  DQLITE_TRY(trust_);

  Status ready;
  const int error =
      stream_.send(own_descriptor(), bytes, [&] { return (ready = wait_for(POLLOUT)).is_ok(); });
  return error == 0 || !ready ? ready : lost(error);
}

Status RemoteNode::read(Bytes& out, uint64_t size) {
  out.clear();
  while (out.size() < size) {
    const size_t before = out.size();
    out.resize(before + std::min<uint64_t>(size - before, kAnswerPart));
    const ssize_t got = stream_.receive(own_descriptor(), std::span(out).subspan(before), 0);
    out.resize(before + static_cast<size_t>(std::max<ssize_t>(got, 0)));
    has_answered_ = has_answered_ || got > 0;
    if (got > 0) continue;
    if (got == 0) return {Code::kUnknown, name_ + " closed the connection without responding"};
    if (errno != EAGAIN) return lost(errno);
    DQLITE_TRY(wait_for(POLLIN));
  }
  return Status::ok();
}

Result<ByteView> RemoteNode::receive(codec::ResponseType expected) {
  DQLITE_TRY_VALUE(const uint64_t size, receive_head(expected));
  DQLITE_TRY(read(body_, size));
  return ByteView(body_);
}

// Returns the size of the body that follows.
Result<uint64_t> RemoteNode::receive_head(codec::ResponseType expected) {
  DQLITE_TRY(read(body_, codec::kMessageHeaderSize));
  const codec::MessageHeader header = codec::read_message_header(body_);
  if (const std::optional<std::string> directory = std::exchange(owners_directory_, std::nullopt))
    trust_ = raft::net::check_reached_user(own_descriptor(), *directory, name_);
  // A node that refuses this side has a more useful message.
  if (header.type != static_cast<uint8_t>(codec::ResponseType::kFailure)) DQLITE_TRY(trust_);

  if (header.type == static_cast<uint8_t>(expected)) return header.body_size;
  if (is_interrupting_ && header.type == static_cast<uint8_t>(codec::ResponseType::kEmpty)) {
    DQLITE_TRY(read(body_, header.body_size));
    is_interrupting_ = false;
    return interrupted();
  }
  if (header.type != static_cast<uint8_t>(codec::ResponseType::kFailure)) {
    return Status(Code::kCorrupt, formatted("protocol error: {} sent a message of type {}, expected {}",
                                            name_, header.type, static_cast<int>(expected)));
  }
  DQLITE_TRY(read(body_, header.body_size));
  const Result<codec::ClientFailure> failure = codec::decode_failure(body_);
  if (!failure) return failure.status().in(name_);
  failure_code_ = failure->code;
  return Status(Code::kRefused, failure->message);
}

Result<ByteView> RemoteNode::ask(const codec::ClientRequest& request, codec::ResponseType expected) {
  DQLITE_TRY(send(codec::encode(request)));
  return receive(expected);
}

// With two writes, the second could fail because the node has refused the connection, and the node's reason would be lost.
Result<ByteView> RemoteNode::ask_and_send(const codec::ClientRequest& request, codec::ResponseType expected,
                                          const codec::ClientRequest& next) {
  Bytes both = codec::encode(request);
  const Bytes second = codec::encode(next);
  both.insert(both.end(), second.begin(), second.end());

  DQLITE_TRY(send(both));
  return receive(expected);
}

bool RemoteNode::await_message(Deadline deadline) {
  return stream_.has_input() || base::wait_for_socket(descriptor_.number(), POLLIN, deadline);
}

Status RemoteNode::interrupt() {
  is_interrupting_ = true;
  return send_request({.type = codec::RequestType::kInterrupt});
}

Result<uint64_t> RemoteNode::ask_for_parts(const codec::ClientRequest& request,
                                           codec::ResponseType expected) {
  DQLITE_TRY(send(codec::encode(request)));
  return receive_head(expected);
}

}  // namespace dqlite::extension
