/* Preloaded into a node's process to make statfs() report the type in the variable FILE_SYSTEM_TYPE. */
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/vfs.h>
#include <unistd.h>

int statfs(const char* path, struct statfs* found) {
  const int result = (int)syscall(SYS_statfs, path, found);
  found->f_type = strtol(getenv("FILE_SYSTEM_TYPE"), NULL, 0);
  return result;
}

int statfs64(const char*, struct statfs*) __attribute__((alias("statfs")));
