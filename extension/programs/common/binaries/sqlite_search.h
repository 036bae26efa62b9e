/* Finds the sqlite3_api_routines table and the VFS "unix" of a SQLite that has no symbols and may be uninitialized.

   Every SQLite that can load extensions contains this constant table of its functions. A wrong match would crash the
   program, so the search calls nothing. It accepts a table only if its slots have the expected shape, and the code of
   sqlite3_libversion() and of sqlite3_libversion_number() returns the same version.

   SQLite keeps its VFSs in a writable array of sqlite3_vfs, whose layout is public. Any thread. */
#ifndef DQLITE_LAUNCHER_SQLITE_SEARCH_H
#define DQLITE_LAUNCHER_SQLITE_SEARCH_H

#include "extension/programs/common/binaries/image.h"

struct RoutineTable {
  uint64_t address; /* 0 if there is no table */
  int version;      /* as sqlite3_libversion_number() returns it */
};

/* Returns 1 if SQLite itself is part of the image, as opposed to a driver that calls it. */
int contains_sqlite(const struct Image* image);
/* Of several tables, returns the one whose code is closest to `function`, which is any function of the wanted SQLite. */
struct RoutineTable find_routine_table(const struct Image* image, uint64_t function);
/* Returns the lowest address of a VFS "unix" above `after`, or 0. Reads only the writable segments, which are small. */
uint64_t find_unix_vfs(const struct Image* image, uint64_t after);

#endif
