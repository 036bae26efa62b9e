/* Preloaded into the nodes of single_faults_test.py. It lets the test make a file unreadable, and makes a case cheap. */
#define _GNU_SOURCE
#include <errno.h>
#include <linux/capability.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* Without capabilities, the mode of a file applies to root, too. */
__attribute__((constructor)) static void drop_capabilities(void) {
  struct __user_cap_header_struct header = {_LINUX_CAPABILITY_VERSION_3, 0};
  struct __user_cap_data_struct none[2] = {{0}};
  if (syscall(SYS_capset, &header, none) != 0) abort();
}

/* The sticky bit marks a file with bad sectors. Returns its mode, or 0 for any other file. */
static mode_t bad_mode(int descriptor) {
  struct stat found;
  return fstat(descriptor, &found) == 0 && S_ISREG(found.st_mode) && (found.st_mode & S_ISVTX) ? found.st_mode
                                                                                               : 0;
}

static int fails(int descriptor) {
  if (bad_mode(descriptor) == 0) return 0;
  errno = EIO;
  return 1;
}

ssize_t read(int descriptor, void* bytes, size_t size) {
  return fails(descriptor) ? -1 : syscall(SYS_read, descriptor, bytes, size);
}

ssize_t pread(int descriptor, void* bytes, size_t size, off_t offset) {
  return fails(descriptor) ? -1 : syscall(SYS_pread64, descriptor, bytes, size, offset);
}

/* A disk replaces a bad sector when it is written. Here a write to the beginning heals the whole file. */
ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  const mode_t mode = offset == 0 ? bad_mode(descriptor) : 0;
  if (mode != 0) fchmod(descriptor, mode & 0777);
  return syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

ssize_t pread64(int, void*, size_t, off_t) __attribute__((alias("pread")));
ssize_t pwrite64(int, const void*, size_t, off_t) __attribute__((alias("pwrite")));

/* A node gives the segments of its Raft log half of this size, so a few rows fill several segments. */
int getrlimit(__rlimit_resource_t resource, struct rlimit* limit) {
  const int result = prlimit(0, resource, NULL, limit);
  if (resource == RLIMIT_FSIZE) limit->rlim_cur = 256 << 10;
  return result;
}

/* No case cuts the power. */
int fsync(int descriptor) {
  (void)descriptor;
  return 0;
}

int fdatasync(int) __attribute__((alias("fsync")));
