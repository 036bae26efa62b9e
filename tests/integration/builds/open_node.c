/* A program that knows nothing of dqlite: open_node FILE. It configures SQLite, which fails if SQLite is already initialized. It then
   writes to the file, and prints the version of SQLite and the number of nodes in the cluster. */
#include <sqlite3.h>
#include <stdio.h>

static int print_row(void* unused, int count, char** values, char** names) {
  printf("%s %s\n", values[0], values[1]);
  return 0;
}

int main(int count, char** arguments) {
  sqlite3* handle = NULL;
  if (sqlite3_config(SQLITE_CONFIG_MEMSTATUS, 0) != SQLITE_OK || sqlite3_initialize() != SQLITE_OK) {
    fputs("SQLite cannot be configured\n", stderr);
    return 1;
  }
  const char* statements = "CREATE TABLE note AS SELECT 1; SELECT sqlite_version(), count(*) FROM dqlite_cluster";
  if (sqlite3_open(arguments[1], &handle) != SQLITE_OK || sqlite3_exec(handle, statements, print_row, NULL, NULL) != SQLITE_OK) {
    fprintf(stderr, "%s\n", sqlite3_errmsg(handle));
    return 1;
  }
  return sqlite3_close(handle);
}
