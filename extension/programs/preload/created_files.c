#include "extension/programs/preload/created_files.h"

#include <errno.h>
#include <stdint.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "extension/programs/preload/kept_variables.h"
#include "extension/programs/preload/report.h"

/* With fewer, a busy server could forget a copy before it has opened it. */
enum { kMostFiles = 1024 };

static _Atomic uint64_t keys[kMostFiles];
static _Atomic unsigned next_key;

/* The name is needed too, because the inode of a deleted file is soon given to another one. */
static uint64_t key_of(const char* path, uint64_t inode) {
  const char* slash = strrchr(path, '/');
  return hash_of(slash ? slash + 1 : path) ^ inode ^ (uint64_t)getpid() << 40;
}

void maybe_note_creation(const char* path, int descriptor) {
  if (descriptor < 0 || !kept_value("DQLITE_DATABASE")) return;

  const int saved_errno = errno;
  struct stat found;
  if (fstat(descriptor, &found) == 0 && S_ISREG(found.st_mode) && found.st_size == 0)
    keys[next_key++ % kMostFiles] = key_of(path, found.st_ino);
  errno = saved_errno;
}

/* The extension looks this up by name (vfs/os/launcher.h). */
EXPORTED int dqlite_run_has_created(const char* path, uint64_t inode) {
  const uint64_t key = key_of(path, inode);
  for (int i = 0; i < kMostFiles; i++) {
    if (keys[i] == key) return 1;
  }
  return 0;
}
