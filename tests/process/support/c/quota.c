/* Preloaded into a process to simulate an exceeded quota: while the file exists that the environment variable
 * QUOTA_EXCEEDED names, no file can grow. A real quota is not possible on every machine, and looks the same to the
 * process, since statvfs() still reports free space. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  static ssize_t (*real)(int, const void*, size_t, off_t);
  if (real == NULL) real = (ssize_t(*)(int, const void*, size_t, off_t))dlsym(RTLD_NEXT, "pwrite");
  struct stat found;
  const char* exceeded = getenv("QUOTA_EXCEEDED");
  int grows = fstat(descriptor, &found) == 0 && offset + (off_t)size > found.st_size;
  if (grows && exceeded != NULL && access(exceeded, F_OK) == 0) {
    errno = EDQUOT;
    return -1;
  }
  return real(descriptor, bytes, size, offset);
}

ssize_t pwrite64(int descriptor, const void* bytes, size_t size, off_t offset) {
  return pwrite(descriptor, bytes, size, offset);
}
