#include "extension/programs/run/single/relay_inlet.h"

#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <utility>

#include "codec/base/io/node_files.h"
#include "codec/base/io/trusted_path.h"
#include "codec/base/net/unix_socket.h"
#include "codec/forwarder_socket.h"
#include "extension/programs/run/messages.h"
#include "extension/programs/run/single/relay_sockets.h"

namespace dqlite::launcher {

void RelayInlet::open(const std::string& path) {
  if (listener_.is_open()) return;

  base::remove_file(path);
  Descriptor socket(::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  if (!socket.is_open() || base::address_socket(socket.get(), path, ::bind) != 0 ||
      ::listen(socket.get(), SOMAXCONN) != 0) {
    const std::string cause = std::strerror(errno);
    const bool is_new = problem_.empty();
    problem_ = formatted(
        "cannot listen on {} for the other machines' forwarders: {}; let dqlite-run create files in that "
        "directory",
        path, cause);
    if (is_new) print_warning(problem_);
    return;
  }

  base::settle_socket(path);
  problem_.clear();
  listener_ = std::move(socket);
  watch_socket(epoll_, listener_.get(), EPOLLIN | EPOLLET, kEventKey);
}

// The name stays, because it may be that of the successor's socket by now.
void RelayInlet::close() {
  listener_ = Descriptor();
  sender_ = Descriptor();
  may_take_ = false;
  problem_.clear();
}

std::optional<RelayInlet::Arrival> RelayInlet::take() {
  while (may_take_) {
    if (!sender_.is_open())
      sender_ = Descriptor(::accept4(listener_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC));
    if (!sender_.is_open()) {
      may_take_ = errno != EAGAIN;
      break;
    }

    std::array<uint8_t, codec::kMaxForwarderFirstBytes> packet{};
    base::PassedDescriptors passed{};
    const ssize_t size = base::receive_with_descriptors(sender_.get(), packet, passed);
    if (size < 0 && errno == EAGAIN) {
      watch_socket(epoll_, sender_.get(), EPOLLIN | EPOLLET, kEventKey);
      may_take_ = false;
      break;
    }

    sender_ = Descriptor();
    if (passed[0] < 0) continue;

    const ByteView bytes = ByteView(packet).first(static_cast<size_t>(size));
    const ByteView rest = bytes.subspan(std::min(bytes.size(), codec::kForwarderPreambleBytes));
    return Arrival{passed[0], Bytes(rest.begin(), rest.end())};
  }
  return std::nullopt;
}

}  // namespace dqlite::launcher
