#include "extension/programs/run/unit/notify_socket.h"

#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstddef>
#include <cstring>

#include "codec/base/io/node_names.h"
#include "codec/base/io/posix_io.h"
#include "codec/base/text/lists.h"

namespace dqlite::launcher {
namespace {

constexpr const char* kNotifyPrefix = "dqlite-notify-";

// Only root can write to /run, and only root's program may change to a user who cannot enter the node's directory. ProtectSystem=strict
// leaves /dev/shm writable. The abstract namespace comes last, and always works.
std::vector<std::string> notify_places(const std::string& directory) {
  return {"/run/", base::node_file_in(directory, ""), "/tmp/", "/dev/shm/", "@"};
}

// Calls bind() or connect(). Returns 0 or an errno.
int call_with_address(int (*call)(int, const sockaddr*, socklen_t), const Descriptor& socket,
                      const std::string& text) {
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  if (text.size() >= sizeof address.sun_path) return ENAMETOOLONG;

  text.copy(address.sun_path, text.size());
  if (text.starts_with('@')) address.sun_path[0] = 0;
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + text.size());
  return call(socket.get(), reinterpret_cast<const sockaddr*>(&address), size) == 0 ? 0 : errno;
}

Descriptor datagram_socket() {
  return Descriptor(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
}

void remove_dead_sockets(const std::string& place) {
  for (const std::string& name :
       place.starts_with('/') ? base::names_in(place) : std::vector<std::string>()) {
    const std::string path = place + name;
    struct stat info {};
    if (!name.starts_with(kNotifyPrefix) || ::lstat(path.c_str(), &info) != 0 || !S_ISSOCK(info.st_mode))
      continue;

    if (call_with_address(::connect, datagram_socket(), path) == ECONNREFUSED) ::unlink(path.c_str());
  }
}

}  // namespace

Status NotifySocket::open(const std::string& directory, pid_t launcher) {
  const int on = 1;
  socket_ = datagram_socket();
  int error = socket_.is_open() ? 0 : errno;
  ::setsockopt(socket_.get(), SOL_SOCKET, SO_PASSCRED, &on, sizeof on);

  const std::string name = kNotifyPrefix + std::to_string(launcher);
  for (const std::string& place : notify_places(directory)) {
    if (!socket_.is_open()) break;

    remove_dead_sockets(place);
    const mode_t mask = ::umask(0);
    error = call_with_address(::bind, socket_, place + name);
    ::umask(mask);
    if (error != 0) continue;

    address_ = place + name;
    return Status::ok();
  }
  return {Code::kFull, std::string("cannot create the socket for Type=notify: ") + std::strerror(error)};
}

std::string NotifySocket::find(const std::string& directory, pid_t launcher) {
  const std::string name = kNotifyPrefix + std::to_string(launcher);
  for (const std::string& place : notify_places(directory)) {
    if (call_with_address(::connect, datagram_socket(), place + name) == 0) return place + name;
  }
  return "";
}

// There is no room for descriptors, so Linux closes them. systemd-notify waits for that.
std::optional<NotifySocket::Notification> NotifySocket::receive() const {
  std::array<char, 4096> text{};
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof(ucred))> control{};
  iovec part{text.data(), text.size()};
  msghdr message{};
  message.msg_iov = &part;
  message.msg_iovlen = 1;
  message.msg_control = control.data();
  message.msg_controllen = control.size();

  const ssize_t size = ::recvmsg(socket_.get(), &message, MSG_DONTWAIT);
  const cmsghdr* const header = size < 0 ? nullptr : CMSG_FIRSTHDR(&message);
  if (header == nullptr || header->cmsg_type != SCM_CREDENTIALS) return std::nullopt;

  Notification notification{{}, base::parts_of(std::string(text.data(), static_cast<size_t>(size)), "\n")};
  std::memcpy(&notification.sender, CMSG_DATA(header), sizeof notification.sender);
  return notification;
}

void NotifySocket::remove() const {
  if (address_.starts_with('/')) ::unlink(address_.c_str());
}

}  // namespace dqlite::launcher
