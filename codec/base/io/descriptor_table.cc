#include "codec/base/io/descriptor_table.h"

#include <fcntl.h>
#include <sys/resource.h>
#include <sys/select.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>

namespace dqlite::base {
namespace {

// What is known of one number. All bits are zero if the library does not hold it.
struct alignas(uint64_t) TableEntry {
  uint32_t identity;  // a hash of the device and the inode
  uint32_t epoch : 30;
  uint32_t is_held : 1;
  uint32_t is_above_sentinel : 1;
};

struct alignas(uint64_t) SentinelState {
  uint32_t epoch;
  int number;  // 0 from a loss until the next `watch_descriptors`
};

struct alignas(uint64_t) LockedDirectories {
  uint32_t epoch;
  uint32_t count;
};

// Only the pages of numbers that were used take memory. A process that is given a higher number has so many files open that it is
// unlikely to reach that number again after a loss.
constinit std::array<std::atomic<TableEntry>, 1 << 17> descriptor_table{};
std::atomic<bool> is_table_enabled{false};
std::atomic<SentinelState> sentinel_state;
std::atomic<LockedDirectories> locked_directories;

class SavedErrno {
 public:
  SavedErrno() = default;
  ~SavedErrno() { errno = error_; }
  SavedErrno(const SavedErrno&) = delete;
  SavedErrno& operator=(const SavedErrno&) = delete;

 private:
  const int error_ = errno;
};

bool fits_table(int number) {
  return static_cast<size_t>(number) < descriptor_table.size();
}

TableEntry table_entry(int number) {
  return fits_table(number) ? descriptor_table[number].load() : TableEntry{};
}

uint32_t identity_hash(const struct stat& file) {
  constexpr uint64_t kOdd = 0x9e3779b97f4a7c15;
  return static_cast<uint32_t>((file.st_ino * kOdd + file.st_dev) * kOdd >> 32);
}

// Another error than EBADF comes from a failing file system, and does not show that the descriptor was closed.
bool has_identity(int number, TableEntry entry, struct stat& file) {
  if (entry.is_held == 0) return false;
  return ::fstat(number, &file) == 0 ? identity_hash(file) == entry.identity : errno != EBADF;
}

bool is_lost_number(int number) {
  const TableEntry entry = table_entry(number);
  return entry.is_held != 0 && entry.epoch != known_descriptor_epoch();
}

// Does nothing if another thread has noticed the loss first.
void begin_epoch_after(SentinelState state) {
  if (sentinel_state.compare_exchange_strong(state, {state.epoch + 1, 0}) && state.number != 0)
    close_descriptor(state.number);
}

// Returns a copy at `lowest` or above, or -1.
int copy_to_unused_number(int descriptor, int lowest) {
  for (;;) {
    while (is_lost_number(lowest)) lowest++;
    const int copy = ::fcntl(descriptor, F_DUPFD_CLOEXEC, lowest);
    if (copy < 0 || !is_lost_number(copy)) return copy;

    ::close(copy);
    lowest = copy + 1;
  }
}

// The limit is read each time, because servers raise it.
int lowest_high_number() {
  rlimit limit{};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) limit.rlim_cur = RLIM_INFINITY;
  return std::max(first_high_descriptor(limit.rlim_cur), sentinel_state.load().number + 1);
}

// Returns a copy at a better number, or else `descriptor`. Returns -1 if the descriptor can neither stay nor move.
int place_descriptor(int descriptor, Placement placement) {
  const bool is_lost = is_lost_number(descriptor);
  if (is_table_enabled && placement == Placement::kHigh) {
    const int lowest = lowest_high_number();
    const int copy = descriptor < lowest || is_lost ? copy_to_unused_number(descriptor, lowest) : descriptor;
    if (copy >= 0) return copy;
  }

  // A daemon closes the standard streams, and what it then prints would end up in the file.
  if (descriptor > STDERR_FILENO && !is_lost) return descriptor;
  const int copy = copy_to_unused_number(descriptor, STDERR_FILENO + 1);
  return copy >= 0 || is_lost ? copy : descriptor;
}

int keep_pair(int* ends, uint32_t epoch) {
  ends[0] = keep_descriptor(ends[0], epoch);
  ends[1] = keep_descriptor(ends[1], epoch);
  if (ends[0] >= 0 && ends[1] >= 0) return 0;

  close_descriptor(std::max(ends[0], ends[1]));
  return -1;
}

}  // namespace

uint32_t watch_descriptors() {
  is_table_enabled = true;
  const uint32_t epoch = descriptor_epoch();
  std::array<int, 2> ends{};
  if (sentinel_state.load().number != 0 || ::pipe2(ends.data(), O_CLOEXEC) != 0) return epoch;

  ::close(ends[0]);
  const int number = keep_descriptor(ends[1], epoch);
  SentinelState without{epoch, 0};
  if (!fits_table(number) || !sentinel_state.compare_exchange_strong(without, {epoch, number}))
    close_descriptor(number);
  return epoch;
}

uint32_t descriptor_epoch() {
  const SentinelState state = sentinel_state.load();
  if (state.number == 0) return state.epoch;

  const SavedErrno saved;
  struct stat file {};
  if (!has_identity(state.number, table_entry(state.number), file)) begin_epoch_after(state);
  return known_descriptor_epoch();
}

uint32_t known_descriptor_epoch() {
  return sentinel_state.load().epoch;
}

// With the usual limit of 1,024, that leaves 640 numbers to the application, and has room for 25 nodes.
int first_high_descriptor(uint64_t limit) {
  return static_cast<int>(std::min<uint64_t>(FD_SETSIZE, limit / 8 * 5));
}

int keep_descriptor(int descriptor, uint32_t epoch, Placement placement) {
  if (descriptor < 0) return descriptor;

  const int number = place_descriptor(descriptor, placement);
  struct stat file {};
  const bool is_entered = is_table_enabled && fits_table(number);
  // A loop that closes all descriptors gets to a low number before the sentinel.
  const bool is_closed = is_entered && ::fstat(number, &file) != 0 && errno == EBADF;

  // After a loss the first number may be the application's already, so it stays open.
  if (is_closed || descriptor_epoch() != epoch) {
    if (number >= 0 && number != descriptor && !is_closed) ::close(number);
    errno = EBADF;
    return -1;
  }

  if (number != descriptor) ::close(descriptor);
  if (number < 0) errno = EMFILE;
  if (!is_entered) return number;

  const int sentinel = sentinel_state.load().number;
  descriptor_table[number] = {identity_hash(file), epoch, 1, sentinel != 0 && number > sentinel};
  return number;
}

int open_socket(int family, int type, int protocol) {
  return open_descriptor([=] { return ::socket(family, type | SOCK_CLOEXEC, protocol); });
}

int open_socket_pair(int flags, int* ends) {
  const uint32_t epoch = descriptor_epoch();
  return ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | flags, 0, ends) == 0 ? keep_pair(ends, epoch)
                                                                                 : -1;
}

int open_pipe(int flags, int* ends) {
  const uint32_t epoch = descriptor_epoch();
  return ::pipe2(ends, flags | O_CLOEXEC) == 0 ? keep_pair(ends, epoch) : -1;
}

int accept_socket(int listener) {
  return open_descriptor([=] {
    return ::accept4(readable_descriptor(listener), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
  });
}

bool is_low_descriptor(int descriptor) {
  const TableEntry entry = table_entry(descriptor);
  return entry.is_held != 0 && entry.is_above_sentinel == 0;
}

int raise_descriptor(int descriptor) {
  const uint32_t epoch = table_entry(descriptor).epoch;
  if (release_descriptor(descriptor)) return keep_descriptor(descriptor, epoch);

  errno = EBADF;
  return -1;
}

bool release_descriptor(int descriptor) {
  const TableEntry entry = table_entry(descriptor);
  if (entry.is_held == 0) return descriptor >= 0;

  const SavedErrno saved;
  struct stat file {};
  bool is_own = has_identity(descriptor, entry, file);
  // All epoll sets and event counters share one inode, and the application may have opened /dev/null too. A file that
  // cannot be examined has no type either.
  const bool has_shared_inode = (file.st_mode & S_IFMT) == 0 || S_ISCHR(file.st_mode);
  if (is_own && has_shared_inode) is_own = entry.epoch == descriptor_epoch();

  descriptor_table[descriptor] = TableEntry{};
  return is_own;
}

void close_descriptor(int descriptor) {
  const SavedErrno saved;
  if (release_descriptor(descriptor)) ::close(descriptor);
}

int readable_descriptor(int descriptor) {
  const TableEntry entry = table_entry(descriptor);
  if (entry.is_held == 0) return descriptor;

  const SentinelState state = sentinel_state.load();
  if (entry.epoch != state.epoch) return -1;
  if (entry.is_above_sentinel != 0) return descriptor;

  const SavedErrno saved;
  struct stat file {};
  if (has_identity(descriptor, entry, file)) return descriptor;
  begin_epoch_after(state);
  return -1;
}

int writable_descriptor(int descriptor) {
  const SavedErrno saved;
  return may_change_files() ? readable_descriptor(descriptor) : -1;
}

bool add_locked_directory() {
  const uint32_t epoch = descriptor_epoch();
  LockedDirectories locked = locked_directories.load();
  while (locked.count == 0 || locked.epoch == epoch) {
    if (locked_directories.compare_exchange_weak(locked, {epoch, locked.count + 1})) return true;
  }
  errno = EBADF;
  return false;
}

void remove_locked_directory() {
  LockedDirectories locked = locked_directories.load();
  while (!locked_directories.compare_exchange_weak(locked, {locked.epoch, locked.count - 1})) {
  }
}

void forget_locked_directories_after_fork() {
  locked_directories = LockedDirectories{};
}

bool may_change_files() {
  const LockedDirectories locked = locked_directories.load();
  if (descriptor_epoch() == locked.epoch || locked.count == 0) return true;

  errno = EBADF;
  return false;
}

}  // namespace dqlite::base
