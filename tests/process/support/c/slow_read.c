/* Preloaded into a node's process to make the first read that covers the byte at 1 MiB of a file take five seconds. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

enum { kSlowOffset = 1 << 20, kDelaySeconds = 5 };

static int has_waited;

ssize_t pread(int descriptor, void* bytes, size_t size, off_t offset) {
  if (offset <= kSlowOffset && kSlowOffset < offset + (off_t)size && !has_waited++) sleep(kDelaySeconds);
  return syscall(SYS_pread64, descriptor, bytes, size, offset);
}

ssize_t pread64(int, void*, size_t, off_t) __attribute__((alias("pread")));
