#include "extension/programs/preload/copy_lock.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "codec/base/io/copy_locks.h"
#include "extension/programs/common/binaries/sqlite_search.h"
#include "extension/programs/preload/kept_variables.h"
#include "extension/programs/preload/loaded_files.h"
#include "extension/programs/preload/sqlite_instance.h"

/* SQLite's lock bytes (vfs/file/file_lock.h). A node always has RESERVED, and has PENDING while it changes the file. */
enum { kPendingByte = 0x40000000, kReservedByte };
enum { kSmallestPage = 512 };
enum { kLongestWaitUs = 5'000'000, kPauseNs = 2'000'000, kMostFailures = 3 };

/* --- who opens the file --- */

static int is_read(int flags) {
  return (flags & O_ACCMODE) != O_WRONLY && !(flags & (O_PATH | O_DIRECTORY | O_TRUNC));
}

/* The calling file alone does not tell, because Node.js contains both a SQLite and a function that copies files. */
static int may_be_of_sqlite(const struct OpenCall* call) {
  return call->function == kOpen && (call->flags & ~(O_ACCMODE | O_CREAT | O_LARGEFILE)) == (O_NOFOLLOW | O_CLOEXEC);
}

static int may_be_of_extension(const struct OpenCall* call) {
  return call->function != kOpenStream && (call->flags & O_CLOEXEC);
}

/* These descriptors stay open, so they are recognized even if another library passes the call on, and hides the caller. */
static int is_kept_by_sqlite_or_extension(const struct OpenCall* call) {
  return (call->flags & O_ACCMODE) == O_RDWR &&
         (may_be_of_sqlite(call) || (call->function == kOpenAt && may_be_of_extension(call)));
}

/* SQLite has locks of its own, and the extension would wait for its own checkpoint. */
static __attribute__((noinline)) int is_called_by_sqlite_or_extension(const struct OpenCall* call) {
  struct LoadedFile file;
  if (may_be_of_sqlite(call) && instance_at(call->caller)) return 1;
  if (!may_be_of_extension(call) || !find_loaded_file(call->caller, &file)) return 0;
  if (may_be_of_sqlite(call) && contains_sqlite(&file.image)) return 1;

  /* A program that links the extension cannot be told from it. Both this library and the extension contain that name. */
  return *file.path && contains_text(&file.image, "dqlite_run_report_load");
}

/* --- which file it is --- */

/* Returns 1 if an open file description has a write lock on the byte. Those of SQLite belong to a process instead, and
   other programs lock a file as a whole. */
static int is_locked_by_node(int descriptor, int64_t byte) {
  struct flock range = {.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = byte, .l_len = 1};
  return fcntl(descriptor, F_OFD_GETLK, &range) == 0 && range.l_type == F_WRLCK && range.l_pid == -1 && range.l_len != 0;
}

static int has_sqlite_header(int descriptor) {
  char header[sizeof "SQLite format 3"];
  return pread(descriptor, header, sizeof header, 0) == sizeof header && memcmp(header, "SQLite format 3", sizeof header) == 0;
}

static __attribute__((noinline)) int is_named(const struct OpenCall* call, int descriptor) {
  char link[sizeof "/proc/self/fd/-2147483648"];
  snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
  char path[PATH_MAX];
  const ssize_t length = readlink(link, path, sizeof path - 1);
  if (length < 0) return (call->directory == AT_FDCWD || *call->path == '/') && is_named_database(call->path);

  path[length] = 0;
  return is_named_database(path);
}

/* An empty file does not count, because its first COMMIT waits until it has content. */
static int has_size_of_database(int descriptor) {
  struct stat found;
  return fstat(descriptor, &found) == 0 && S_ISREG(found.st_mode) && found.st_size > 0 && found.st_size % kSmallestPage == 0;
}

/* The node of a named database may start during the copy. */
static int is_replicated(const struct OpenCall* call, int descriptor) {
  return is_locked_by_node(descriptor, kReservedByte) || (has_sqlite_header(descriptor) && is_named(call, descriptor));
}

/* --- the lock --- */

static int64_t now_us(void) {
  struct timespec now = {};
  clock_gettime(CLOCK_MONOTONIC, &now);
  return (int64_t)now.tv_sec * 1'000'000 + now.tv_nsec / 1000;
}

/* Returns 0 if the wait has timed out. */
static int lock_between_checkpoints(int descriptor) {
  const int64_t began = now_us();
  const struct flock range = {.l_type = F_RDLCK, .l_whence = SEEK_SET, .l_start = copy_byte_at(began), .l_len = 1};
  for (int failures = 0;;) {
    const int is_locked = fcntl(descriptor, F_OFD_SETLK, &range) == 0;
    const int is_changing = is_locked_by_node(descriptor, kCheckpointByte) || is_locked_by_node(descriptor, kPendingByte);
    /* A checkpoint prevents the lock only for a moment. Whatever prevents it for longer also keeps a node away. */
    if (!is_changing && (is_locked || ++failures == kMostFailures)) return 1;
    if (now_us() - began >= kLongestWaitUs) return 0;
    nanosleep(&(struct timespec){.tv_nsec = kPauseNs}, nullptr);
  }
}

static __attribute__((noinline)) void lock_if_replicated(const struct OpenCall* call, int descriptor) {
  /* A cancellation would leak the descriptor. */
  int cancel_state = 0;
  pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel_state);
  if (is_replicated(call, descriptor) && !is_called_by_sqlite_or_extension(call) && !lock_between_checkpoints(descriptor)) {
    report("warning", "a copy of %s may be corrupt: the node was still changing the file after 5 s; use dqlite-ctl backup",
           call->path);
  }
  pthread_setcancelstate(cancel_state, &cancel_state);
}

void maybe_lock_for_copy(const struct OpenCall* call, int descriptor) {
  if (descriptor < 0 || !is_read(call->flags) || !may_be_replicated(call->path) || is_kept_by_sqlite_or_extension(call)) return;

  const int saved_errno = errno;
  if (has_size_of_database(descriptor)) lock_if_replicated(call, descriptor);
  errno = saved_errno;
}
