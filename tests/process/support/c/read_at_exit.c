/* read_at_exit EXTENSION URI: reads the table t in main, and again after the exit handler of the extension. Prints both codes. */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>

static sqlite3* handle;

static void read_table(void) {
  const int code = sqlite3_exec(handle, "SELECT * FROM t", NULL, NULL, NULL);
  printf("%d\n", code == SQLITE_OK ? code : sqlite3_extended_errcode(handle));
}

int main(int count, char** arguments) {
  sqlite3* loader = NULL;
  if (count != 3 || atexit(read_table) != 0 || sqlite3_open(":memory:", &loader) != SQLITE_OK) return 1;

  sqlite3_enable_load_extension(loader, 1);
  if (sqlite3_load_extension(loader, arguments[1], NULL, NULL) != SQLITE_OK) return 1;
  if (sqlite3_open_v2(arguments[2], &handle, SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI, NULL) != SQLITE_OK) return 1;

  read_table();
  return 0;
}
