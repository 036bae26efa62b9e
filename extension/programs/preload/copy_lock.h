/* Keeps checkpoints from changing a replicated file while the program has it open for reading, so that a copy of the file is
   intact. The node's side is described in codec/base/io/copy_locks.h.

   Part of dqlite-preload.so; any thread, also in a signal handler. No further descriptor of the file is opened, because closing
   it would release the locks that the program's SQLite holds. */
#ifndef DQLITE_LAUNCHER_COPY_LOCK_H
#define DQLITE_LAUNCHER_COPY_LOCK_H

/* The family of functions that the program has called. SQLite calls open(), and the extension calls openat(). */
enum OpenFunction { kOpen, kOpenAt, kOpenStream };

struct OpenCall {
  enum OpenFunction function;
  int directory; /* as openat() takes it */
  const char* path;
  int flags;
  const void* caller; /* the address of the code that opens the file */
};

/* Called after an open has returned `descriptor`. If that reads a replicated file, locks the file and waits for a running
   checkpoint, for five seconds at most. Keeps errno. It makes no system call unless may_be_replicated() accepts the path. */
void maybe_lock_for_copy(const struct OpenCall* call, int descriptor);

#endif
