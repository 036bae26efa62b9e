/* Preloaded into a node's process to make each sync, and each synchronous write, take a tenth of a second. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { kDelayUs = 100000 };

int fsync(int descriptor) {
  usleep(kDelayUs);
  return (int)syscall(SYS_fsync, descriptor);
}

ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  if (fcntl(descriptor, F_GETFL) & O_DSYNC) usleep(kDelayUs);
  return syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

int fdatasync(int) __attribute__((alias("fsync")));
ssize_t pwrite64(int, const void*, size_t, off_t) __attribute__((alias("pwrite")));
