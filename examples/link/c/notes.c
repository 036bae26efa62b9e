/* A cluster node in C. It stores each line of its input as a note, and prints the number of notes.

     cc -o notes notes.c $(pkg-config --cflags --libs sqlite-quorum sqlite3)
     ./notes 'file:notes.db?vfs=dqlite&listen=10.0.0.1&join=10.0.0.1,10.0.0.2,10.0.0.3&tls=cluster.key'

   With `cc -static` and `pkg-config --static`, the program needs no other file. */
#include <sqlite3.h>
#include <sqlite_quorum.h>
#include <stdio.h>
#include <string.h>

static int print_value(void* unused, int count, char** values, char** names) {
  return puts(values[0] != NULL ? values[0] : "") < 0;
}

/* SQLite's message is general, such as "disk I/O error". dqlite_last_error() adds the cause. */
static void print_error(const char* message, sqlite3* database) {
  printf("error: %s: ", message);
  sqlite3_exec(database, "SELECT dqlite_last_error()", print_value, NULL, NULL);
}

static void add_note(sqlite3* database, const char* text) {
  char* sql = sqlite3_mprintf("CREATE TABLE IF NOT EXISTS note(text); INSERT INTO note VALUES(%Q); SELECT count(*) FROM note", text);
  if (sqlite3_exec(database, sql, print_value, NULL, NULL) != SQLITE_OK) print_error(sqlite3_errmsg(database), database);
  sqlite3_free(sql);
  fflush(stdout);
}

int main(int count, char** arguments) {
  if (count != 2) {
    fputs("usage: notes URI\n", stderr);
    return 2;
  }

  if (dqlite_register() != SQLITE_OK) {
    char* cause = NULL;
    sqlite3_dqlite_init(NULL, &cause, NULL);
    fprintf(stderr, "cannot register dqlite: %s\n", cause != NULL ? cause : "unknown cause");
    return 1;
  }

  sqlite3* database = NULL;
  if (sqlite3_open_v2(arguments[1], &database, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, NULL) != SQLITE_OK) {
    sqlite3* other = NULL;  /* any connection knows the cause of a failed open */
    sqlite3_open(":memory:", &other);
    print_error(sqlite3_errmsg(database), other);
    return 1;
  }

  char line[1000];
  while (fgets(line, sizeof line, stdin) != NULL) {
    line[strcspn(line, "\n")] = '\0';
    add_note(database, line);
  }
  return sqlite3_close(database);
}
