/* Preloaded into a node's process. The rename whose number is in FULL_AT_RENAME fails as on a full disk. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static atomic_int renames;

int renameat(int from_directory, const char* from, int to_directory, const char* to) {
  const char* at = getenv("FULL_AT_RENAME");
  if (at == NULL || ++renames != atoi(at)) return (int)syscall(SYS_renameat2, from_directory, from, to_directory, to, 0);
  errno = ENOSPC;
  return -1;
}
