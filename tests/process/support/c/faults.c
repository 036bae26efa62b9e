/* Preloaded into a node's process to make a part of its machine fail. The test sets the variables through ctypes. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

volatile int disk_is_full, disk_hangs, disk_fails;
volatile int
    memory_is_full; /* for the threads of the consensus only, so that the test can still ask the node */
volatile int refused_allocations;
volatile int
    skips_pauses; /* those threads do not sleep while they wait for memory, but their clock says so */
volatile int cannot_call;
volatile int closed_port; /* connections to this port are closed at once */
volatile int days_ahead;

#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))

static int fail(int error) {
  errno = error;
  return -1;
}

static int disk_error(void) {
  while (disk_hangs) usleep(10000);
  return disk_fails ? EIO : 0;
}

ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  struct stat found;
  if (disk_is_full && fstat(descriptor, &found) == 0 && offset + (off_t)size > found.st_size)
    return fail(ENOSPC);
  return disk_error() ? fail(EIO) : REAL(pwrite)(descriptor, bytes, size, offset);
}

ssize_t pwrite64(int descriptor, const void* bytes, size_t size, off_t offset) {
  return pwrite(descriptor, bytes, size, offset);
}

int fdatasync(int descriptor) {
  return disk_error() ? fail(EIO) : REAL(fdatasync)(descriptor);
}

void* __libc_malloc(size_t size);

static int is_loop_thread(void) {
  char name[16];
  return prctl(PR_GET_NAME, name) == 0 && strcmp(name, "dqlite-loop") == 0;
}

void* malloc(size_t size) {
  if (!memory_is_full || !is_loop_thread()) return __libc_malloc(size);
  refused_allocations++;
  return NULL;
}

static __thread long skipped_ms; /* pauses of this thread that took no time */

int nanosleep(const struct timespec* pause, struct timespec* left) {
  if (!skips_pauses || !memory_is_full || !is_loop_thread())
    return clock_nanosleep(CLOCK_MONOTONIC, 0, pause, left);
  skipped_ms += pause->tv_nsec / 1000000;
  return 0;
}

int clock_gettime(clockid_t clock, struct timespec* now) {
  if (skipped_ms == 0 || !memory_is_full) return (int)syscall(SYS_clock_gettime, clock, now);
  *now = (struct timespec){skipped_ms / 1000 + (1L << 30), skipped_ms % 1000 * 1000000};
  return 0;
}

int connect(int descriptor, __CONST_SOCKADDR_ARG address, socklen_t size) {
  if (cannot_call && address.__sockaddr__->sa_family == AF_INET) return fail(ENETUNREACH);
  return REAL(connect)(descriptor, address, size);
}

int accept4(int listener, __SOCKADDR_ARG address, socklen_t* size, int flags) {
  const int accepted = REAL(accept4)(listener, address, size, flags);
  struct sockaddr_in own = {0};
  socklen_t own_size = sizeof(own);
  if (accepted < 0 || getsockname(listener, (struct sockaddr*)&own, &own_size) != 0) return accepted;
  if (own.sin_family != AF_INET || ntohs(own.sin_port) != closed_port) return accepted;
  close(accepted);
  return fail(ECONNABORTED);
}

/* Ends the TCP connections that were accepted at `port` or, if `is_inbound` is 0, all others. */
void end_connections(int port, int is_inbound) {
  for (int descriptor = 3; descriptor < 2048; descriptor++) {
    struct sockaddr_in own, other;
    socklen_t size = sizeof(own);
    if (getsockname(descriptor, (struct sockaddr*)&own, &size) != 0 || own.sin_family != AF_INET) continue;
    if (getpeername(descriptor, (struct sockaddr*)&other, &size) != 0) continue;
    if ((ntohs(own.sin_port) == port) == is_inbound) shutdown(descriptor, SHUT_RDWR);
  }
}

time_t time(time_t* out) {
  const time_t now = REAL(time)(NULL) + (time_t)days_ahead * 86400;
  if (out != NULL) *out = now;
  return now;
}
