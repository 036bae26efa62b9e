/* Replicated SQLite, linked into a program. The library uses the program's own SQLite, which may be shared or static:

     cc app.c $(pkg-config --cflags --libs sqlite-quorum sqlite3)

   Any thread may call these functions, any number of times. They start no thread and open no file. */
#ifndef SQLITE_QUORUM_H
#define SQLITE_QUORUM_H

#ifdef __cplusplus
extern "C" {
#endif

struct sqlite3;
struct sqlite3_api_routines;

/* Registers the VFS "dqlite", and the SQL functions for all connections that are opened afterwards. Each call reads the DQLITE_
   variables of the environment.

   Call it after sqlite3_config(), because it initializes SQLite; with SQLITE_OMIT_AUTOINIT, call sqlite3_initialize() first. Call it
   again after sqlite3_shutdown() or sqlite3_reset_auto_extension().

   Returns SQLITE_OK, which is 0, or an error code of SQLite. SQLITE_MISUSE means that no SQLite is linked into the program. The
   cause of any other error goes to SQLite's error log, and sqlite3_dqlite_init(NULL, &message, NULL) returns it. */
int dqlite_register(void);

/* The entry point of the extension. With a null `connection` and null `routines`, it does the same as dqlite_register(). After an
   error, `*message` is the cause, or is unchanged if there is no text. Initialize it to null, and free it with sqlite3_free().

   It may also be passed to sqlite3_auto_extension(). But SQLite calls automatic extensions only after it has opened the file, so the
   first connection must not be to a replicated database. Open ":memory:" first. Otherwise a URI fails with "no such vfs: dqlite", and
   a file that DQLITE_DATABASE names is refused. */
int sqlite3_dqlite_init(struct sqlite3* connection, char** message, const struct sqlite3_api_routines* routines);

#ifdef __cplusplus
}
#endif

#endif
