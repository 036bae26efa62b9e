/* Finds an SQLite that this process has loaded, and works with it without a connection of the program.

   Used by the preloaded library and by dqlite-run itself, on any thread. C, so that the preloaded library needs the C
   library alone. Each `library` is a handle of dlopen(). */
#ifndef DQLITE_LAUNCHER_SQLITE_LIBRARY_H
#define DQLITE_LAUNCHER_SQLITE_LIBRARY_H

/* Returns the loaded library that has this address; null if none has, or the program itself. */
void* library_at(const void* address);
/* Writes the path of that library to `path`, which has PATH_MAX bytes. Returns 1 on success. */
int path_of_library_at(const void* address, char* path);
/* Returns what the first loaded library defines as `name`, unless that is `except`; null if none does. */
void* find_in_libraries(const char* name, const void* except);
/* 1 if a file dqlite.so is loaded, by whomever. */
int has_extension(void);

/* `extension` is the path of dqlite.so. Returns 1 on success. Otherwise `reason` has a message. */
int load_into_sqlite(void* library, const char* extension, char* reason, unsigned long size);
/* Returns 1 on success. `value` has the first column of the last row, or an empty text. */
int run_sql(void* library, void* handle, const char* sql, char* value, unsigned long size);
/* Fills `reason` with dqlite_last_error(), or an empty text. SQLite itself says "unable to open database file". */
void ask_last_error(void* library, char* reason, unsigned long size);

#endif
