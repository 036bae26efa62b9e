#include "tests/vfs/sharing/relay.h"

#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <utility>

namespace dqlite::vfs::test {
namespace {

// Bytes of a link, and the descriptors that came with the first of them.
class Parcel {
 public:
  Parcel() = default;
  Parcel(const Parcel&) = delete;
  ~Parcel() {
    for (size_t i = 0; CMSG_LEN(i * sizeof(int)) < control_.length; i++) ::close(control_.descriptors[i]);
  }

  [[nodiscard]] Bytes& bytes() { return bytes_; }

  // Reads until there are `size` bytes. False: the link has ended.
  bool fill(int socket, size_t size) {
    size_t done = bytes_.size();
    bytes_.resize(size);
    while (done < size) {
      iovec data{bytes_.data() + done, size - done};
      msghdr message = message_of(data, done == 0);
      const ssize_t got = ::recvmsg(socket, &message, 0);
      if (got <= 0) return false;
      done += static_cast<size_t>(got);
    }
    return true;
  }

  bool send(int socket) {
    iovec data{bytes_.data(), bytes_.size()};
    const msghdr message = message_of(data, control_.length != 0);
    return ::sendmsg(socket, &message, MSG_NOSIGNAL) == static_cast<ssize_t>(bytes_.size());
  }

 private:
  // A cmsghdr with its data.
  struct Control {
    size_t length;
    int level;
    int type;
    int descriptors[2];
  };
  static_assert(sizeof(Control) == CMSG_SPACE(2 * sizeof(int)));

  msghdr message_of(iovec& data, bool has_control) {
    msghdr message{};
    message.msg_iov = &data;
    message.msg_iovlen = 1;
    message.msg_control = has_control ? &control_ : nullptr;
    message.msg_controllen = has_control ? sizeof(control_) : 0;
    return message;
  }

  Bytes bytes_;
  Control control_{};
};

Relay::Ends socket_pair() {
  int sockets[2];
  if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, sockets) != 0) std::abort();
  return {sockets[0], sockets[1]};
}

bool is_readable(int socket, int timeout_ms) {
  pollfd watched{socket, POLLIN, 0};
  return ::poll(&watched, 1, timeout_ms) > 0;
}

}  // namespace

Relay::Line::~Line() {
  requests.join();
  answers.join();
  ::close(sockets.caller);
  ::close(sockets.callee);
}

Relay::~Relay() {
  cut();
}

Relay::Ends Relay::connect() {
  const Ends near = socket_pair();
  const Ends far = socket_pair();
  std::lock_guard lock(mutex_);
  lines_.remove_if([](const Line& line) { return line.running == 0; });
  Line& line = lines_.emplace_back();
  line.sockets = {near.callee, far.caller};
  line.requests = std::thread([this, &line] { carry(line, line.sockets.caller, line.sockets.callee); });
  line.answers = std::thread([this, &line] { carry(line, line.sockets.callee, line.sockets.caller); });
  return {near.caller, far.callee};
}

void Relay::carry(Line& line, int from, int to) {
  Parcel preamble;
  bool is_open =
      from == line.sockets.callee || (preamble.fill(from, sharing::kPreamble.size()) && preamble.send(to));
  while (is_open) {
    Parcel frame;
    is_readable(from, -1);
    line.arriving++;
    if (!frame.fill(from, sharing::kFrameHeadBytes) || !frame.fill(from, *sharing::frame_size(frame.bytes())))
      break;
    const bool continues = pass(frame.bytes());
    line.arriving--;
    is_open = (line.is_mute || frame.send(to)) && continues;
  }
  ::shutdown(to, SHUT_RDWR);
  line.running--;
}

bool Relay::pass(Bytes& frame) {
  const auto kind = static_cast<Kind>(frame[sharing::kFrameHeadBytes - 1]);
  std::unique_lock lock(mutex_);
  counts_[kind]++;
  bytes_[kind] += frame.size();
  if (is_held_ && is_held_(kind)) {
    is_holding_ = true;
    released_.wait(lock, [this, before = releases_] { return releases_ != before; });
  }
  return !editor_ || editor_(kind, frame);
}

void Relay::edit(Editor editor) {
  std::lock_guard lock(mutex_);
  editor_ = std::move(editor);
}

void Relay::hold(std::function<bool(Kind)> is_held) {
  std::lock_guard lock(mutex_);
  is_held_ = std::move(is_held);
}

void Relay::hold_next(Kind kind) {
  hold([kind, is_due = true](Kind next) mutable { return next == kind && std::exchange(is_due, false); });
}

// A message is either still in its socket or counted in `arriving`, so the sockets are checked first.
bool Relay::has_unseen_message() {
  std::lock_guard lock(mutex_);
  return !is_holding_ && std::ranges::any_of(lines_, [](const Line& line) {
    return line.running == 2 &&
           (is_readable(line.sockets.caller, 0) || is_readable(line.sockets.callee, 0) || line.arriving != 0);
  });
}

void Relay::freeze() {
  while (has_unseen_message()) std::this_thread::yield();
  hold([](Kind) { return true; });
}

bool Relay::is_holding() {
  std::lock_guard lock(mutex_);
  return is_holding_;
}

void Relay::release() {
  std::lock_guard lock(mutex_);
  is_held_ = nullptr;
  is_holding_ = false;
  releases_++;
  released_.notify_all();
}

void Relay::cut() {
  {
    std::lock_guard lock(mutex_);
    for (const Line& line : lines_) {
      ::shutdown(line.sockets.caller, SHUT_RDWR);
      ::shutdown(line.sockets.callee, SHUT_RDWR);
    }
  }
  release();
}

void Relay::cut_caller() {
  std::lock_guard lock(mutex_);
  for (const Line& line : lines_) ::shutdown(line.sockets.caller, SHUT_RDWR);
}

void Relay::mute() {
  std::lock_guard lock(mutex_);
  for (Line& line : lines_) line.is_mute = true;
}

int Relay::count(Kind kind) {
  std::lock_guard lock(mutex_);
  return counts_[kind];
}

size_t Relay::bytes(Kind kind) {
  std::lock_guard lock(mutex_);
  return bytes_[kind];
}

}  // namespace dqlite::vfs::test
