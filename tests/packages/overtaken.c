/* A second thread registers the library just when the first one looks for another copy of it. Link with --wrap=sqlite3_vfs_find and
   --wrap=sqlite3_auto_extension. Prints "ok" if the first thread's registration is complete when it returns. */
#include <pthread.h>
#include <semaphore.h>
#include <sqlite3.h>
#include <sqlite_quorum.h>
#include <stdio.h>
#include <time.h>

sqlite3_vfs* __real_sqlite3_vfs_find(const char* name);
int __real_sqlite3_auto_extension(void (*entry_point)(void));

static pthread_t second;
static sem_t has_vfs, has_opened;

static void* register_second(void* unused) {
  dqlite_register();
  return NULL;
}

sqlite3_vfs* __wrap_sqlite3_vfs_find(const char* name) {
  static int calls;
  if (calls++ == 0) {
    pthread_create(&second, NULL, register_second, NULL);
    sem_wait(&has_vfs);
  }
  return __real_sqlite3_vfs_find(name);
}

/* If the first thread rightly waits for this one, only the time limit ends the pause. */
int __wrap_sqlite3_auto_extension(void (*entry_point)(void)) {
  static int calls;
  if (calls++ == 0) {
    sem_post(&has_vfs);
    sem_timedwait(&has_opened, &(struct timespec){.tv_sec = time(NULL) + 2});
  }
  return __real_sqlite3_auto_extension(entry_point);
}

int main(void) {
  sem_init(&has_vfs, 0, 0);
  sem_init(&has_opened, 0, 0);
  dqlite_register();

  sqlite3* database = NULL;
  sqlite3_open(":memory:", &database);
  sem_post(&has_opened);
  puts(sqlite3_exec(database, "SELECT dqlite_version()", NULL, NULL, NULL) == SQLITE_OK ? "ok" : sqlite3_errmsg(database));
  return pthread_join(second, NULL);
}
