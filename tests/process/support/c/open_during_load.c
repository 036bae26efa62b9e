/* While the launcher loads the extension into the shared SQLite, a forked child and a thread open a plain database with
   another SQLite. The argument is a module built from own_sqlite.c. */
#include <dlfcn.h>
#include <pthread.h>
#include <sqlite3.h>
#include <sys/wait.h>
#include <unistd.h>

enum { kTimeoutSeconds = 20 };

static void (*run_step)(const char* step);

static void open_plain(const char* sql) {
  alarm(kTimeoutSeconds);
  run_step("open=other.db");
  run_step(sql);
}

static void* fork_and_open(void* unused) {
  if (fork() == 0) {
    open_plain("SELECT 'child'");
    _exit(0);
  }
  wait(NULL);
  open_plain("SELECT 'thread'");
  return unused;
}

/* The first connection is the launcher's, which opens it during the load. */
static int pause_load(void) {
  static int calls;
  pthread_t thread;
  if (calls++ > 0) return SQLITE_OK;
  return pthread_create(&thread, NULL, fork_and_open, NULL) || pthread_join(thread, NULL);
}

int main(int count, char** words) {
  sqlite3* handle = NULL;
  run_step = (void (*)(const char*))dlsym(dlopen(words[count - 1], RTLD_NOW), "run_step");
  sqlite3_auto_extension((void (*)(void))pause_load);
  return sqlite3_open(":memory:", &handle);
}
