/* Puts a VFS over the default one that passes every call on, with a copy of a WAL's name, as APSW does. Then writes to a
   database in WAL mode through it, and prints "written" or the reason. */
#include <sqlite3.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static sqlite3_vfs* inner;

/* Nothing before the copy can be read. */
static const char* copy_of(const char* name) {
  const size_t page = (size_t)getpagesize();
  char* pages = mmap(NULL, 2 * page, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  mprotect(pages, page, PROT_NONE);
  return strcpy(pages + page, name);
}

static int open_through(sqlite3_vfs* own, const char* name, sqlite3_file* file, int flags, int* out_flags) {
  (void)own;
  return inner->xOpen(inner, flags & SQLITE_OPEN_WAL ? copy_of(name) : name, file, flags, out_flags);
}

int main(int count, char** paths) {
  sqlite3* first = NULL;
  sqlite3* handle = NULL;
  if (count != 2 || sqlite3_open(":memory:", &first) != SQLITE_OK) return 1;
  inner = sqlite3_vfs_find(NULL);
  static sqlite3_vfs layer;
  layer = *inner;
  layer.zName = "layer";
  layer.xOpen = open_through;
  sqlite3_vfs_register(&layer, 0);
  int code = sqlite3_open_v2(paths[1], &handle, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, "layer");
  if (code == SQLITE_OK) code = sqlite3_exec(handle, "PRAGMA journal_mode = wal; CREATE TABLE t(x)", NULL, NULL, NULL);
  sqlite3_stmt* reason = NULL;
  sqlite3_prepare_v2(first, "SELECT dqlite_last_error()", -1, &reason, NULL);
  sqlite3_step(reason);
  puts(code == SQLITE_OK ? "written" : (const char*)sqlite3_column_text(reason, 0));
  return sqlite3_close(handle);
}
