/* Preloaded into a process to shift its wall clock, and to make the directory of an archive fail. The test controls it
 * through the file that ARCHIVE_FAULTS names, which both map; archiving.py has the same structure. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum Call { kList = 1, kRead = 2, kCreate = 4, kRename = 8, kAfterRename = 16, kRemove = 32 };

static const int64_t kSecondNs = 1000000000;
static const int64_t kPauseNs = 15000000;

struct Control {
  int64_t shift_ms;
  int32_t calls;         /* those that fail, as bits */
  int32_t error;         /* 0: they hang until `calls` changes */
  int32_t spared;        /* so many succeed first */
  int32_t hits;          /* calls that have failed, or hang */
  int32_t requests;      /* all calls in a store */
  int32_t pauses;        /* of the archive's thread */
  int32_t fixed_numbers; /* so many random numbers are the same in all processes */
  char pattern[256];
};

static volatile struct Control idle_control;
static volatile struct Control* control = &idle_control;

#define REAL(name)                                                             \
  ({                                                                           \
    static __typeof__(&name) real;                                             \
    real != NULL ? real : (real = (__typeof__(&name))dlsym(RTLD_NEXT, #name)); \
  })

__attribute__((constructor)) static void map_control(void) {
  const int descriptor = REAL(open)(getenv("ARCHIVE_FAULTS"), O_RDWR);
  control = mmap(NULL, sizeof(*control), PROT_READ | PROT_WRITE, MAP_SHARED, descriptor, 0);
  if (control == MAP_FAILED) abort();
  close(descriptor);
}

static __thread int64_t skipped_ns; /* of this thread's pauses */

int clock_gettime(clockid_t clock, struct timespec* now) {
  const int result = REAL(clock_gettime)(clock, now);
  const int64_t shift_ns = clock == CLOCK_REALTIME ? control->shift_ms * 1000000 : skipped_ns;
  const int64_t ns = now->tv_sec * kSecondNs + now->tv_nsec + shift_ns;
  *now = (struct timespec){ns / kSecondNs, ns % kSecondNs};
  return result;
}

static int is_archive_thread(void) {
  char name[16];
  return prctl(PR_GET_NAME, name) == 0 && strcmp(name, "dqlite-archive") == 0;
}

/* A drill has a thread of its own. A pause counts only if no drill has run since the last pause. */
static atomic_int drill_threads;
static atomic_int has_drilled;

struct Start {
  void* (*run)(void*);
  void* argument;
};

static void* run_drill_thread(void* start) {
  const struct Start own = *(struct Start*)start;
  free(start);
  void* const result = own.run(own.argument);
  has_drilled = 1;
  drill_threads--;
  return result;
}

int pthread_create(pthread_t* thread, const pthread_attr_t* attributes, void* (*run)(void*), void* argument) {
  if (!is_archive_thread()) return REAL(pthread_create)(thread, attributes, run, argument);
  struct Start* const start = malloc(sizeof(*start));
  *start = (struct Start){run, argument};
  drill_threads++;
  return REAL(pthread_create)(thread, attributes, run_drill_thread, start);
}

/* Counts the pauses of the archive's thread, and shortens them, so that it soon notices a shifted clock. */
long syscall(long number, ...) {
  long values[6];
  va_list arguments;
  va_start(arguments, number);
  for (int i = 0; i < 6; i++) values[i] = va_arg(arguments, long);
  va_end(arguments);
  if (number != SYS_futex || (int)values[1] != FUTEX_WAIT_PRIVATE || values[3] == 0 || !is_archive_thread())
    return REAL(syscall)(number, values[0], values[1], values[2], values[3], values[4], values[5]);
  const struct timespec* wanted = (const struct timespec*)values[3];
  const struct timespec pause = {0, kPauseNs};
  if (drill_threads == 0 && !atomic_exchange(&has_drilled, 0)) control->pauses++;
  skipped_ns += wanted->tv_sec * kSecondNs + wanted->tv_nsec;
  return REAL(syscall)(number, values[0], values[1], values[2], &pause);
}

ssize_t getrandom(void* bytes, size_t size, unsigned flags) {
  if (size != 8 || control->fixed_numbers == 0) return REAL(getrandom)(bytes, size, flags);
  memset(bytes, control->fixed_numbers--, size);
  return (ssize_t)size;
}

/* Sets errno and returns 1 if the call is to fail. */
static int fails(enum Call call, const char* path) {
  if (strstr(path, "/store") == NULL) return 0;
  if (call != kAfterRename) __sync_fetch_and_add(&control->requests, 1);
  if (!(control->calls & call) || fnmatch((const char*)control->pattern, path, 0) != 0) return 0;
  if (__sync_fetch_and_sub(&control->spared, 1) > 0) return 0;
  const int error = control->error;
  __sync_fetch_and_add(&control->hits, 1);
  while (error == 0 && (control->calls & call)) usleep(5000);
  errno = error;
  return error != 0;
}

static int fails_in(enum Call call, int folder, const char* name) {
  char link[64];
  char path[PATH_MAX + NAME_MAX + 2];
  snprintf(link, sizeof(link), "/proc/self/fd/%d", folder);
  const ssize_t length = readlink(link, path, PATH_MAX);
  if (length < 0) return 0;
  snprintf(path + length, NAME_MAX + 2, "/%s", name);
  return fails(call, path);
}

int openat(int folder, const char* name, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  const int mode = va_arg(arguments, int); /* ignored unless the flags create a file */
  va_end(arguments);
  if ((flags & O_CREAT) && fails_in(kCreate, folder, name)) return -1;
  return REAL(openat)(folder, name, flags, mode);
}

int open(const char* path, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  const int mode = va_arg(arguments, int);
  va_end(arguments);
  return fails(flags & O_DIRECTORY ? kList : kRead, path) ? -1 : REAL(open)(path, flags, mode);
}

/* _FORTIFY_SOURCE calls this instead if the flags are not a constant. */
int __open_2(const char* path, int flags) {
  return open(path, flags, 0);
}

int renameat(int from_folder, const char* from, int folder, const char* name) {
  if (fails_in(kRename, folder, name) || REAL(renameat)(from_folder, from, folder, name) != 0) return -1;
  return fails_in(kAfterRename, folder, name) ? -1 : 0;
}

int unlinkat(int folder, const char* name, int flags) {
  const int is_object = flags == 0 && strncmp(name, ".dqlite-tmp-", strlen(".dqlite-tmp-")) != 0;
  if (is_object && (folder == AT_FDCWD ? fails(kRemove, name) : fails_in(kRemove, folder, name))) return -1;
  return REAL(unlinkat)(folder, name, flags);
}
