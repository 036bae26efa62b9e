/* Preloaded into a process, it makes every node's directory seem to lie where it was written: on one machine, "released",
 * and at one inode. A node takes a directory that was moved for a copy; those in this folder are unpacked anew each
 * time, and are to be opened byte for byte as they were left. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { kInode = 4711 };

static int is_node_directory(const char* path) {
  const char* slash = strrchr(path, '/');
  return strcmp(slash == NULL ? path : slash + 1, "dqlite-node") == 0;
}

int stat(const char* restrict path, struct stat* restrict found) {
  static int (*real)(const char*, struct stat*);
  if (real == NULL) real = (int (*)(const char*, struct stat*))dlsym(RTLD_NEXT, "stat");
  int result = real(path, found);
  if (result == 0 && is_node_directory(path)) found->st_ino = kInode;
  return result;
}

/* The extension calls stat() under its older name, so that it runs with an older C library. */
int __xstat(int version, const char* path, struct stat* found) {
  (void)version;
  return stat(path, found);
}

int fstat(int descriptor, struct stat* found) {
  static int (*real)(int, struct stat*);
  if (real == NULL) real = (int (*)(int, struct stat*))dlsym(RTLD_NEXT, "fstat");
  int result = real(descriptor, found);
  if (result != 0 || !S_ISDIR(found->st_mode)) return result;
  char link[64];
  char path[PATH_MAX];
  snprintf(link, sizeof(link), "/proc/self/fd/%d", descriptor);
  ssize_t length = readlink(link, path, sizeof(path) - 1);
  path[length > 0 ? length : 0] = '\0';
  if (is_node_directory(path)) found->st_ino = kInode;
  return result;
}

int __fxstat(int version, int descriptor, struct stat* found) {
  (void)version;
  return fstat(descriptor, found);
}

int open(const char* path, int flags, ...) {
  static int (*real)(const char*, int, ...);
  if (real == NULL) real = (int (*)(const char*, int, ...))dlsym(RTLD_NEXT, "open");
  if (strcmp(path, "/etc/machine-id") == 0) {
    static const char kMachine[] = "released\n";
    int descriptor = memfd_create("machine-id", MFD_CLOEXEC);
    if (pwrite(descriptor, kMachine, sizeof(kMachine) - 1, 0) < 0) return -1;
    return descriptor;
  }
  va_list arguments;
  va_start(arguments, flags);
  int mode = va_arg(arguments, int); /* of no meaning, and not looked at, unless the flags create a file */
  va_end(arguments);
  return real(path, flags, mode);
}

/* _FORTIFY_SOURCE calls this instead if the flags are not a constant. */
int __open_2(const char* path, int flags) {
  return open(path, flags, 0);
}
