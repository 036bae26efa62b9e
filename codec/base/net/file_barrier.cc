#include "codec/base/net/file_barrier.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <new>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/descriptors.h"
#include "codec/base/io/node_files.h"
#include "codec/base/net/unix_socket.h"

namespace dqlite::base {
namespace {

Status watcher_is_gone(const char* cause) {
  return {Code::kIo, std::string("the process that stores the files of --files does not answer: ") + cause};
}

}  // namespace

bool FileBarrier::Watcher::is_open() const {
  struct stat found {};
  return ::fstat(readable_descriptor(events), &found) == 0 && found.st_dev == device && found.st_ino == inode;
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

  close_descriptor(watcher->events);
  ::munmap(const_cast<std::atomic<BarrierState>*>(watcher->state), sizeof(BarrierState));
  delete watcher;
}

bool FileBarrier::is_clear() const {
  const Watcher* watcher = watcher_.load();
  return watcher != nullptr && watcher->has_stored_all();
}

Status FileBarrier::wait(Clock::duration timeout) {
  if (is_clear()) return Status::ok();

  const int socket = open_with_reserve([] { return open_socket(AF_UNIX, SOCK_SEQPACKET); });
  if (socket < 0) return watcher_is_gone(std::strerror(errno));

  Status outcome = close_unless_owned(socket, [&] {
    if (address_socket(socket, socket_path_, ::connect) != 0) return watcher_is_gone(std::strerror(errno));
    return receive_answer(socket, Clock::now() + timeout);
  });
  close_file(socket);

  // The watcher may have finished meanwhile.
  return outcome.is_ok() || is_clear() ? Status::ok() : outcome;
}

Result<int> FileBarrier::begin_request() {
  const int socket = open_socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK);
  if (socket >= 0 && address_socket(socket, socket_path_, ::connect) == 0) return socket;

  Status failure = watcher_is_gone(std::strerror(errno));
  close_descriptor(socket);
  return failure;
}

Status FileBarrier::end_request(int socket) {
  const Status outcome = read_answer(socket);
  close_descriptor(socket);
  return outcome.is_ok() || is_clear() ? Status::ok() : outcome;
}

Status FileBarrier::receive_answer(int socket, Deadline deadline) {
  for (pollfd answer{socket, POLLIN, 0}; answer.revents == 0;) {
    const auto left = std::chrono::ceil<std::chrono::milliseconds>(deadline - Clock::now());
    if (left.count() <= 0)
      return {Code::kTimeout, "timed out storing the files of --files; see dqlite-ctl status"};
    ::poll(&answer, 1, static_cast<int>(left.count()));
  }
  return read_answer(socket);
}

Status FileBarrier::read_answer(int socket) {
  std::array<uint8_t, 4096> packet{};
  PassedDescriptors descriptors{};
  const ssize_t size = receive_with_descriptors(socket, packet, descriptors);
  if (size <= 0) return watcher_is_gone("it has exited");
  adopt(descriptors[0], descriptors[1]);

  if (packet[0] == 0) return Status::ok();
  return {static_cast<Code>(packet[0]), std::string(packet.begin() + 1, packet.begin() + size)};
}

// Takes both descriptors, of which each may be missing. After a failure, the next call makes a request again.
void FileBarrier::adopt(int events, int memory) {
  const Watcher* known = watcher_.load();
  const bool is_wanted = memory >= 0 && (known == nullptr || !known->is_open());
  void* const state =
      is_wanted ? ::mmap(nullptr, sizeof(BarrierState), PROT_READ, MAP_SHARED, memory, 0) : MAP_FAILED;
  if (memory >= 0) close_descriptor(memory);

  struct stat identity {};
  const Watcher* adopted = nullptr;
  if (state != MAP_FAILED && ::fstat(events, &identity) == 0)
    adopted = new (std::nothrow)
        Watcher{events, identity.st_dev, identity.st_ino, static_cast<std::atomic<BarrierState>*>(state)};
  if (adopted != nullptr && watcher_.compare_exchange_strong(known, adopted)) return;

  delete adopted;
  if (state != MAP_FAILED) ::munmap(state, sizeof(BarrierState));
  if (events >= 0) close_descriptor(events);
}

}  // namespace dqlite::base
