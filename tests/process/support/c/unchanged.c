/* A program, or a module, that knows nothing of dqlite. Tests link it with a shared or a static SQLite. */
#include <sqlite3.h>
#include <stdio.h>

/* Prints the name of the VFS with which a database is opened. Then shuts SQLite down. */
int print_vfs(const char* path) {
  sqlite3* handle = NULL;
  sqlite3_vfs* vfs = NULL;
  if (sqlite3_config(SQLITE_CONFIG_SERIALIZED) != SQLITE_OK || sqlite3_open(path, &handle) != SQLITE_OK) return 1;
  sqlite3_file_control(handle, "main", SQLITE_FCNTL_VFS_POINTER, &vfs);
  puts(vfs->zName);
  return sqlite3_close(handle) || sqlite3_shutdown();
}

int main(int count, char** paths) {
  for (int i = 1; i < count; i++) {
    if (print_vfs(paths[i]) != 0) return 1;
  }
  return 0;
}
