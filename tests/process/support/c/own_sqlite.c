/* A program, or a module, with a SQLite of its own. It knows nothing of dqlite. Each argument is a step:

     open=URI     opens another connection, which the following steps use
     vfs=NAME     selects the VFS of the following opens
     default=NAME makes that VFS the default
     copy         registers a copy of the default VFS
     set=VARIABLE changes the environment
     race=URI     opens it in eight threads at once, each of which must get a replicated connection
     load=PATH    loads an extension
     restart      closes the connection, and shuts SQLite down
     any other    runs the SQL, and prints its rows */
#include <pthread.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { kThreads = 8, kFlags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI };

static sqlite3* handle;
static const char* vfs;
static pthread_barrier_t start;

#ifdef INITIALIZES_EARLY
__attribute__((constructor)) static void initialize(void) {
  sqlite3_initialize();
}
#endif

static int print_row(void* data, int count, char** values, char** names) {
  (void)data, (void)count, (void)names;
  return puts(values[0] ? values[0] : "NULL") < 0;
}

static void* open_in_thread(void* uri) {
  sqlite3* own = NULL;
  pthread_barrier_wait(&start);
  if (sqlite3_open_v2(uri, &own, kFlags, NULL) != SQLITE_OK ||
      sqlite3_exec(own, "SELECT 'replicated' FROM dqlite_status WHERE name = 'state'", print_row, NULL, NULL) != SQLITE_OK)
    puts(sqlite3_errmsg(own));
  return NULL;
}

static int race(const char* uri) {
  pthread_t threads[kThreads];
  pthread_barrier_init(&start, NULL, kThreads);
  for (int i = 0; i < kThreads; i++) pthread_create(&threads[i], NULL, open_in_thread, (void*)uri);
  for (int i = 0; i < kThreads; i++) pthread_join(threads[i], NULL);
  return SQLITE_OK;
}

static int register_copy(void) {
  static sqlite3_vfs copy;
  copy = *sqlite3_vfs_find(NULL);
  copy.zName = "copy";
  return sqlite3_vfs_register(&copy, 0);
}

static int run(const char* step) {
  if (strncmp(step, "open=", 5) == 0) return sqlite3_open_v2(step + 5, &handle, kFlags, vfs);
  if (strncmp(step, "vfs=", 4) == 0) return vfs = step + 4, SQLITE_OK;
  if (strncmp(step, "default=", 8) == 0) return sqlite3_vfs_register(sqlite3_vfs_find(step + 8), 1);
  if (strcmp(step, "copy") == 0) return register_copy();
  if (strncmp(step, "set=", 4) == 0) return putenv(strdup(step + 4));
  if (strncmp(step, "race=", 5) == 0) return race(step + 5);
  if (strncmp(step, "load=", 5) == 0)
    return sqlite3_enable_load_extension(handle, 1) || sqlite3_load_extension(handle, step + 5, NULL, NULL);
  if (strcmp(step, "restart") == 0) return sqlite3_close(handle) || sqlite3_shutdown();
  return sqlite3_exec(handle, step, print_row, NULL, NULL);
}

void run_step(const char* step) {
  if (run(step) != SQLITE_OK) puts(sqlite3_errmsg(handle));
  fflush(stdout);
}

int main(int count, char** steps) {
  if (sqlite3_config(SQLITE_CONFIG_MULTITHREAD) != SQLITE_OK) return 1;
  for (int i = 1; i < count; i++) run_step(steps[i]);
  return 0;
}
