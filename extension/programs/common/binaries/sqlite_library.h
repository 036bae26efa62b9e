/* Works with a SQLite of this process without a connection of the program.

   Used by the preloaded library, dqlite-run and dqlite-ctl, on any thread. It is written in C so that the preloaded
   library needs only the C library. Each `library` is a handle of dlopen(). */
#ifndef DQLITE_LAUNCHER_SQLITE_LIBRARY_H
#define DQLITE_LAUNCHER_SQLITE_LIBRARY_H

struct sqlite3_api_routines;

/* Returns the table that the library's SQLite passes to extensions; null if it does not support them. */
const struct sqlite3_api_routines* routines_of_library(void* library);
/* `routines` may be null. `extension` is the path of dqlite.so. Returns 1 on success; otherwise `reason` has a message. */
int load_extension_with(const struct sqlite3_api_routines* routines, const char* extension, char* reason,
                        unsigned long size);

#endif
