/* Registers the extension in the way that the argument names, and prints what happens. */
#include <pthread.h>
#include <sqlite3.h>
#include <sqlite_quorum.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { kThreads = 8 };

static const char kUri[] = "file:app.db?vfs=dqlite&timeout=60s";
static atomic_int later_calls;
static pthread_barrier_t start;

static int later_extension(void) {
  later_calls++;
  return SQLITE_OK;
}

static void register_automatically(void) {
  sqlite3_auto_extension((void (*)(void))sqlite3_dqlite_init);
  sqlite3_auto_extension((void (*)(void))later_extension);
}

static void run(const char* name, const char* sql) {
  sqlite3* database = NULL;
  int code = sqlite3_open_v2(name, &database, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI | SQLITE_OPEN_EXRESCODE, NULL);
  if (code == SQLITE_OK) code = sqlite3_exec(database, sql, NULL, NULL, NULL);
  puts(code == SQLITE_OK ? "ok" : sqlite3_errmsg(database));
  sqlite3_close(database);
}

static void* open_first(void* calls_register) {
  pthread_barrier_wait(&start);
  if (calls_register != NULL && dqlite_register() != SQLITE_OK) puts("dqlite_register failed");
  run(":memory:", "SELECT dqlite_version()");
  return NULL;
}

static void open_in_threads(int calls_register) {
  pthread_t threads[kThreads];
  pthread_barrier_init(&start, NULL, kThreads);
  for (int i = 0; i < kThreads; i++) pthread_create(&threads[i], NULL, open_first, calls_register ? &start : NULL);
  for (int i = 0; i < kThreads; i++) pthread_join(threads[i], NULL);
}

static int count_copies(void) {
  int count = 0;
  for (sqlite3_vfs* vfs = sqlite3_vfs_find(NULL); vfs != NULL; vfs = vfs->pNext) count += strcmp(vfs->zName, "dqlite") == 0;
  return count;
}

static void print_log(void* unused, int code, const char* message) {
  if (strstr(message, "dqlite_register") != NULL) puts(message);
}

int main(int count, char** arguments) {
  const char* way = arguments[count - 1];
  if (strcmp(way, "automatic") == 0) {
    register_automatically();
    run(kUri, "");
    run(":memory:", "SELECT dqlite_version()");
    setenv("DQLITE_DATABSE", "app.db", 1); /* a load would refuse this name */
    run(":memory:", "SELECT dqlite_version()");
    printf("%d\n", later_calls);
    run(kUri, "CREATE TABLE t(x)");
  } else if (strcmp(way, "automatic-threads") == 0) {
    register_automatically();
    open_in_threads(0);
    printf("%d\n", later_calls);
  } else if (strcmp(way, "threads") == 0) {
    open_in_threads(1);
    run("app.db", "CREATE TABLE t(x); SELECT dqlite_leader()");
    printf("%d\n", count_copies());
  } else if (strcmp(way, "late") == 0) {
    run(":memory:", "");
    printf("%d\n", dqlite_register());
    run("app.db", "INSERT INTO t VALUES(dqlite_leader())");
    printf("%d\n", count_copies());
  } else if (strcmp(way, "log") == 0) {
    sqlite3_config(SQLITE_CONFIG_LOG, print_log, NULL);
    printf("%d\n", dqlite_register());
  }
  return 0;
}
