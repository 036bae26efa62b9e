#include "codec/base/net/socket_stream.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "codec/base/io/descriptor_table.h"

namespace dqlite::base {
namespace {

// How often a thread that waits asks whether the other side's key still counts.
constexpr std::chrono::milliseconds kPeerCheckInterval{500};
// A long message is encrypted in parts of this size, so that it is not in memory twice.
constexpr size_t kEncryptedAtOnce = 256 << 10;
constexpr size_t kReceivedAtOnce = 16 << 10;  // on the stack, which may be a small one of the application

int send_all(int socket, std::span<const uint8_t> bytes, const std::function<bool()>& wait) {
  while (!bytes.empty()) {
    const ssize_t sent =
        ::send(writable_descriptor(socket), bytes.data(), bytes.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
    if (sent >= 0) {
      bytes = bytes.subspan(static_cast<size_t>(sent));
    } else if (errno != EAGAIN && errno != EINTR) {
      return errno;
    } else if (!wait()) {
      return ETIMEDOUT;
    }
  }
  return 0;
}

}  // namespace

bool wait_for_socket(int socket, short events, Deadline deadline) {
  pollfd watched{socket, events, 0};
  while (readable_descriptor(socket) >= 0) {
    const Deadline now = Clock::now();
    const Deadline step = std::clamp<Deadline>(deadline, now, now + kLostSocketInterval);
    const int64_t left = std::chrono::nanoseconds(step - now).count();
    const timespec timeout{left / std::nano::den, left % std::nano::den};
    const int ready = ::ppoll(&watched, 1, &timeout, nullptr);
    if (ready > 0 || (ready < 0 && errno != EINTR)) return true;
    if (ready == 0 && step >= deadline) return false;
  }
  return true;
}

std::string SocketStream::reason_of(int error) const {
  return failure_.is_ok() ? std::strerror(error) : failure_.message();
}

bool SocketStream::has_input() {
  if (cipher_ == nullptr) return false;
  if (failure_.is_ok()) failure_ = cipher_->check_peer();
  return taken_ < plain_.size() || !failure_.is_ok();
}

bool SocketStream::wait_for_input(int socket, Deadline deadline) {
  if (cipher_ == nullptr) return wait_for_socket(socket, POLLIN, deadline);
  while (!has_input()) {
    const Deadline step = std::min(deadline, Clock::now() + kPeerCheckInterval);
    if (wait_for_socket(socket, POLLIN, step)) break;
    if (step == deadline) return false;
  }
  return true;
}

ssize_t SocketStream::receive(int socket, std::span<uint8_t> out, int flags) {
  if (cipher_ == nullptr) return ::recv(readable_descriptor(socket), out.data(), out.size(), flags);
  if (taken_ == plain_.size() && failure_.is_ok()) {
    uint8_t wire[kReceivedAtOnce];
    const ssize_t size = ::recv(readable_descriptor(socket), wire, sizeof(wire), flags);
    if (size <= 0) return size;
    plain_.clear();
    taken_ = 0;
    failure_ = cipher_->decrypt({wire, static_cast<size_t>(size)}, plain_);
  }
  const size_t count = std::min(out.size(), plain_.size() - taken_);
  if (count == 0) {
    errno = failure_.is_ok() ? EAGAIN : EPROTO;
    return -1;
  }
  std::copy_n(plain_.data() + taken_, count, out.data());
  taken_ += count;
  return static_cast<ssize_t>(count);
}

int SocketStream::send(int socket, std::span<const uint8_t> bytes, const std::function<bool()>& wait) {
  if (cipher_ == nullptr) return send_all(socket, bytes, wait);
  std::vector<uint8_t> wire;
  while (!bytes.empty()) {
    const size_t part = std::min(bytes.size(), kEncryptedAtOnce);
    wire.clear();
    if (failure_.is_ok()) failure_ = cipher_->encrypt(bytes.first(part), wire);
    if (!failure_.is_ok()) return EPROTO;
    if (const int error = send_all(socket, wire, wait); error != 0) return error;
    bytes = bytes.subspan(part);
  }
  return 0;
}

}  // namespace dqlite::base
