#include "codec/base/file_barrier.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <new>

#include "codec/base/descriptors.h"
#include "codec/base/node_files.h"

namespace dqlite::base {
namespace {

Status watcher_is_gone(const char* cause) {
  return {Code::kIo, std::string("the process that stores the files of --files does not answer: ") + cause};
}

}  // namespace

int address_socket(int socket, const std::string& path, int (*call)(int, const sockaddr*, socklen_t)) {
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

bool FileBarrier::Watcher::is_open() const {
  struct stat found {};
  return ::fstat(events, &found) == 0 && found.st_dev == device && found.st_ino == inode;
}

// The state must be read after the queue.
bool FileBarrier::Watcher::has_stored_all() const {
  int queued_bytes = 0;
  const bool has_no_event = is_open() && ::ioctl(events, FIONREAD, &queued_bytes) == 0 && queued_bytes == 0;
  const BarrierState now = state->load();
  return now == BarrierState::kFinished || (has_no_event && now == BarrierState::kIdle);
}

FileBarrier::~FileBarrier() {
  const Watcher* watcher = watcher_.load();
  if (watcher == nullptr) return;

  ::close(watcher->events);
  ::munmap(const_cast<std::atomic<BarrierState>*>(watcher->state), sizeof(BarrierState));
  delete watcher;
}

Status FileBarrier::wait(Clock::duration timeout) {
  const Watcher* watcher = watcher_.load();
  if (watcher != nullptr && watcher->has_stored_all()) return Status::ok();

  const int socket = open_with_reserve([] { return ::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0); });
  if (socket < 0) return watcher_is_gone(std::strerror(errno));

  Status outcome = close_unless_owned(socket, [&] {
    if (address_socket(socket, socket_path_, ::connect) != 0) return watcher_is_gone(std::strerror(errno));
    return receive_answer(socket, Clock::now() + timeout);
  });
  close_file(socket);

  // The watcher may have finished meanwhile.
  if (!outcome.is_ok() && watcher != nullptr && watcher->has_stored_all()) return Status::ok();
  return outcome;
}

Status FileBarrier::receive_answer(int socket, Deadline deadline) {
  for (pollfd answer{socket, POLLIN, 0}; answer.revents == 0;) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now());
    if (left.count() <= 0)
      return {Code::kTimeout, "timed out storing the files of --files; see dqlite-ctl status"};
    ::poll(&answer, 1, static_cast<int>(left.count()));
  }

  std::array<char, 4096> packet{};
  std::array<int, 2> descriptors{-1, -1};
  alignas(cmsghdr) std::array<char, CMSG_SPACE(sizeof descriptors)> control{};
  iovec part{packet.data(), packet.size()};
  msghdr message{};
  message.msg_iov = &part;
  message.msg_iovlen = 1;
  message.msg_control = control.data();
  message.msg_controllen = control.size();
  const ssize_t size = ::recvmsg(socket, &message, MSG_CMSG_CLOEXEC | MSG_DONTWAIT);
  if (size <= 0) return watcher_is_gone("it has exited");

  if (const cmsghdr* header = CMSG_FIRSTHDR(&message))
    std::memcpy(descriptors.data(), CMSG_DATA(header),
                std::min<size_t>(sizeof descriptors, header->cmsg_len - CMSG_LEN(0)));
  adopt(descriptors[0], descriptors[1]);

  if (packet[0] == 0) return Status::ok();
  return {static_cast<Code>(packet[0]), std::string(&packet[1], static_cast<size_t>(size - 1))};
}

// Takes both descriptors, of which each may be missing. After a failure, the next call makes a request again.
void FileBarrier::adopt(int events, int memory) {
  const Watcher* known = watcher_.load();
  const bool is_wanted = memory >= 0 && (known == nullptr || !known->is_open());
  void* const state =
      is_wanted ? ::mmap(nullptr, sizeof(BarrierState), PROT_READ, MAP_SHARED, memory, 0) : MAP_FAILED;
  if (memory >= 0) ::close(memory);
  if (events >= 0) events = above_standard_streams(events);

  struct stat identity {};
  const Watcher* adopted = nullptr;
  if (state != MAP_FAILED && ::fstat(events, &identity) == 0)
    adopted = new (std::nothrow)
        Watcher{events, identity.st_dev, identity.st_ino, static_cast<std::atomic<BarrierState>*>(state)};
  if (adopted != nullptr && watcher_.compare_exchange_strong(known, adopted)) return;

  delete adopted;
  if (state != MAP_FAILED) ::munmap(state, sizeof(BarrierState));
  if (events >= 0) ::close(events);
}

}  // namespace dqlite::base
