#include "codec/base/net/unix_socket.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstddef>
#include <cstring>
#include <optional>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/trusted_path.h"

namespace dqlite::base {
namespace {

struct alignas(cmsghdr) ControlData {
  char bytes[CMSG_SPACE(sizeof(PassedDescriptors))];
};

msghdr message_of(iovec& data, ControlData& control, size_t descriptor_bytes) {
  msghdr message{};
  message.msg_iov = &data;
  message.msg_iovlen = 1;
  message.msg_control = &control;
  message.msg_controllen = CMSG_SPACE(descriptor_bytes);
  return message;
}

struct RelativeConnect {
  int socket;
  int directory;
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  int error = EINTR;  // the result if the child is killed before it has set one
};

// Runs in a child that shares the memory of a suspended thread. So it makes only plain system calls, which cannot be cancelled.
int connect_in_child(void* argument) {
  RelativeConnect& call = *static_cast<RelativeConnect*>(argument);
  const bool is_connected = ::syscall(SYS_fchdir, call.directory) == 0 &&
                            ::syscall(SYS_connect, call.socket, &call.address, sizeof call.address) == 0;
  call.error = is_connected ? 0 : errno;
  return 0;
}

}  // namespace

// An address has 108 bytes, so a longer path goes through a descriptor of the directory.
int address_socket(int socket, const std::string& given, int (*call)(int, const sockaddr*, socklen_t)) {
  // An abstract name is no file.
  const bool is_abstract = given.starts_with('\0');
  std::optional<TrustedName> file;
  if (!is_abstract && !file.emplace(given)) return -1;
  const std::string path = file ? file->path() : given;

  // A link in the place of a socket could lead to another node.
  if (struct stat found{}; file && ::lstat(path.c_str(), &found) == 0 && S_ISLNK(found.st_mode)) {
    errno = ELOOP;
    return -1;
  }

  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  const size_t slash = path.rfind('/');
  const bool is_long = path.size() >= sizeof address.sun_path;
  const int directory = is_long ? open_file(path.substr(0, slash), O_RDONLY | O_DIRECTORY) : -1;
  if (is_long && directory < 0) return -1;

  const std::string name = is_long ? "/proc/self/fd/" + std::to_string(directory) + path.substr(slash) : path;
  name.copy(address.sun_path, sizeof address.sun_path - 1);
  int result = 0;
  do {
    result = call(socket, reinterpret_cast<const sockaddr*>(&address), sizeof address);
  } while (result != 0 && errno == EINTR);

  const int error = errno;
  if (is_long) close_file(directory);
  errno = error;
  return result;
}

// Linux has no connectat(), and the working directory belongs to the application's threads. A thread could get its own by unshare(),
// but containers forbid that call. So a child connects, as in posix_spawn(). It sends no SIGCHLD, and wait() does not find it.
int connect_in_directory(int socket, int directory, const std::string& name) {
  constexpr size_t kStackBytes = 64 << 10;
  std::vector<std::max_align_t> stack(kStackBytes / sizeof(std::max_align_t));
  RelativeConnect call{socket, directory};
  name.copy(call.address.sun_path, sizeof call.address.sun_path - 1);

  // Otherwise a signal to the process group would run the application's handler in the child.
  sigset_t all;
  sigset_t before;
  ::sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, &before);

  const pid_t child =
      ::clone(connect_in_child, stack.data() + stack.size(), CLONE_VM | CLONE_VFORK | CLONE_FILES, &call);
  const int error = child < 0 ? errno : call.error;
  if (child > 0) ::waitpid(child, nullptr, __WALL);
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);

  errno = error;
  return error == 0 ? 0 : -1;
}

ssize_t send_with_descriptors(int socket, std::span<const uint8_t> bytes, std::span<const int> descriptors) {
  iovec data{const_cast<uint8_t*>(bytes.data()), bytes.size()};
  ControlData control{};
  msghdr message = message_of(data, control, descriptors.size_bytes());

  cmsghdr* head = CMSG_FIRSTHDR(&message);
  head->cmsg_level = SOL_SOCKET;
  head->cmsg_type = SCM_RIGHTS;
  head->cmsg_len = CMSG_LEN(descriptors.size_bytes());
  std::memcpy(CMSG_DATA(head), descriptors.data(), descriptors.size_bytes());
  return ::sendmsg(writable_descriptor(socket), &message, MSG_NOSIGNAL | MSG_DONTWAIT);
}

ssize_t receive_with_descriptors(int socket, std::span<uint8_t> out, PassedDescriptors& descriptors) {
  iovec data{out.data(), out.size()};
  ControlData control{};
  msghdr message = message_of(data, control, sizeof descriptors);
  const uint32_t epoch = known_descriptor_epoch();
  const ssize_t size = ::recvmsg(readable_descriptor(socket), &message, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);

  descriptors.fill(-1);
  const cmsghdr* head = size > 0 ? CMSG_FIRSTHDR(&message) : nullptr;
  if (head != nullptr && head->cmsg_level == SOL_SOCKET && head->cmsg_type == SCM_RIGHTS)
    std::memcpy(descriptors.data(), CMSG_DATA(head),
                std::min<size_t>(sizeof descriptors, head->cmsg_len - CMSG_LEN(0)));
  for (int& descriptor : descriptors) descriptor = keep_descriptor(descriptor, epoch);
  return size;
}

}  // namespace dqlite::base
