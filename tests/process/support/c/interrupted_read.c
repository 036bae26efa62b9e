/* Preloaded into dqlite-ctl to press Ctrl-C immediately before its first read of standard input or a terminal. */
#define _GNU_SOURCE
#include <signal.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <termios.h>
#include <unistd.h>

static int has_interrupted;

static void interrupt_once(int descriptor) {
  if ((descriptor != STDIN_FILENO && !isatty(descriptor)) || has_interrupted++) return;

  tcflush(descriptor, TCIFLUSH);
  raise(SIGINT);
}

ssize_t read(int descriptor, void* bytes, size_t size) {
  interrupt_once(descriptor);
  return syscall(SYS_read, descriptor, bytes, size);
}

/* std::cin reads with this function, whose own call of read() cannot be replaced. */
int getc(FILE* file) {
  interrupt_once(fileno(file));
  return fgetc(file);
}
