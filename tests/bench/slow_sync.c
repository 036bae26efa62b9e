/* Preloaded to add a delay to each sync and each synchronous write. The file that SYNC_DELAY_FILE
 * names holds the delay in microseconds, as a 32-bit integer that may change while the process runs. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

static const volatile uint32_t* delay_us;

__attribute__((constructor)) static void map_delay(void) {
  const char* path = getenv("SYNC_DELAY_FILE");
  const int file = path ? open(path, O_RDONLY) : -1;
  delay_us = mmap(NULL, sizeof *delay_us, PROT_READ, MAP_SHARED, file, 0);
  if (delay_us == MAP_FAILED) {
    perror("mapping SYNC_DELAY_FILE");
    _exit(1);
  }
  close(file);
}

int fsync(int descriptor) {
  if (*delay_us) usleep(*delay_us);
  return (int)syscall(SYS_fsync, descriptor);
}

int fdatasync(int descriptor) {
  if (*delay_us) usleep(*delay_us);
  return (int)syscall(SYS_fdatasync, descriptor);
}

ssize_t pwrite(int descriptor, const void* bytes, size_t size, off_t offset) {
  if (*delay_us && (fcntl(descriptor, F_GETFL) & O_DSYNC)) usleep(*delay_us);
  return syscall(SYS_pwrite64, descriptor, bytes, size, offset);
}

ssize_t pwrite64(int, const void*, size_t, off_t) __attribute__((alias("pwrite")));
