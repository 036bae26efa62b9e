/* Links libsqlite-quorum.a, and runs its arguments as steps. Prints the first column of each row, and "error" for each failed step.

   The steps are: register, configure, shutdown, clearenv, "open NAME", "read" for a line of the input, and SQL. */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sqlite_quorum.h"

static sqlite3* database;

static int print_value(void* unused, int count, char** values, char** names) {
  return puts(values[0] != NULL ? values[0] : "") < 0;
}

static int run(const char* step) {
#ifdef ENTRY_POINT_ONLY
  if (strcmp(step, "register") == 0) return sqlite3_dqlite_init(NULL, NULL, NULL);
#else
  if (strcmp(step, "register") == 0) return dqlite_register();
#endif
  if (strcmp(step, "configure") == 0) return sqlite3_config(SQLITE_CONFIG_SERIALIZED);
  if (strcmp(step, "shutdown") == 0) return sqlite3_shutdown();
  if (strcmp(step, "clearenv") == 0) return clearenv();
  if (strcmp(step, "read") == 0) return getchar() != '\n';
  if (strncmp(step, "open ", 5) == 0)
    return sqlite3_open_v2(step + 5, &database, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, NULL);
  return sqlite3_exec(database, step, print_value, NULL, NULL);
}

int main(int count, char** steps) {
  setlinebuf(stdout);
  for (int i = 1; i < count; i++) {
    if (run(steps[i]) != 0) puts("error");
  }
  return 0;
}
