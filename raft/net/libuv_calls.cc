#include "raft/net/libuv_calls.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdarg>

#include "codec/base/io/descriptor_table.h"

namespace dqlite::raft {
namespace {

// Nothing can wake a loop without descriptors, so this is how late it may be with a job.
constexpr int kLostLoopPauseMs = 10;
// The same on all architectures. Old kernel headers lack it.
constexpr long kIoUringSetup = 425;

std::atomic<bool> has_created_epoll{false};

}  // namespace

bool has_own_libuv() {
  return has_created_epoll;
}

extern "C" {

int dqlite_uv_epoll_create1(int flags) {
  has_created_epoll = true;
  return base::open_descriptor([=] { return ::epoll_create1(flags); });
}

int dqlite_uv_eventfd(unsigned count, int flags) {
  return base::open_descriptor([=] { return ::eventfd(count, flags); });
}

int dqlite_uv_pipe2(int* ends, int flags) {
  return base::open_pipe(flags, ends);
}

int dqlite_uv_socket(int family, int type, int protocol) {
  return base::open_socket(family, type, protocol);
}

// A node creates no file through libuv, so there is no mode.
int dqlite_uv_open(const char* path, int flags, ...) {  // NOLINT(cert-dcl50-cpp)
  return base::open_descriptor([=] { return ::open(path, flags, 0); });
}

int dqlite_uv_close(int descriptor) {
  base::close_descriptor(descriptor);
  return 0;
}

// A lost descriptor has nothing to read. libuv would abort after another error of its own pipe.
ssize_t dqlite_uv_read(int descriptor, void* out, size_t size) {
  const ssize_t got = ::read(base::readable_descriptor(descriptor), out, size);
  if (got < 0 && errno == EBADF) errno = EAGAIN;
  return got;
}

ssize_t dqlite_uv_write(int descriptor, const void* bytes, size_t size) {
  return ::write(base::writable_descriptor(descriptor), bytes, size);
}

ssize_t dqlite_uv_writev(int descriptor, const iovec* parts, int count) {
  return ::writev(base::writable_descriptor(descriptor), parts, count);
}

// Reports success for a lost descriptor, because libuv would abort.
int dqlite_uv_epoll_ctl(int epoll, int operation, int descriptor, epoll_event* event) {
  if (::epoll_ctl(base::writable_descriptor(epoll), operation, descriptor, event) == 0) return 0;
  return errno == EBADF || base::writable_descriptor(epoll) < 0 ? 0 : -1;
}

// libuv aborts after any error but EINTR.
int dqlite_uv_epoll_pwait(int epoll, epoll_event* events, int most, int timeout_ms, const sigset_t* mask) {
  const int count = ::epoll_pwait(base::readable_descriptor(epoll), events, most, timeout_ms, mask);
  if (count >= 0 || errno == EINTR) return count;

  (void)base::descriptor_epoch();  // notices the loss, so that the other calls fail too
  ::poll(nullptr, 0, timeout_ms < 0 ? kLostLoopPauseMs : std::min(timeout_ms, kLostLoopPauseMs));
  errno = EINTR;
  return -1;
}

int dqlite_uv_epoll_wait(int epoll, epoll_event* events, int most, int timeout_ms) {
  return dqlite_uv_epoll_pwait(epoll, events, most, timeout_ms, nullptr);
}

// libuv's handler replaces a pipe in each forked child, and aborts the child if no descriptor is free. That pipe serves only signal
// handles, which no node uses.
int dqlite_uv_pthread_atfork(void (*)(), void (*)(), void (*)()) {
  return 0;
}

// libuv closes descriptors this way. From 1.45 on it also sets up an io_uring, but uses epoll_ctl() if that fails.
long dqlite_uv_syscall(long number, ...) {  // NOLINT(cert-dcl50-cpp)
  std::array<long, 6> values{};
  va_list list;
  va_start(list, number);
  for (long& value : values) value = va_arg(list, long);
  va_end(list);

  if (number == SYS_close) return dqlite_uv_close(static_cast<int>(values[0]));
  if (number != kIoUringSetup)
    return ::syscall(number, values[0], values[1], values[2], values[3], values[4], values[5]);
  errno = ENOSYS;
  return -1;
}

}  // extern "C"

}  // namespace dqlite::raft
