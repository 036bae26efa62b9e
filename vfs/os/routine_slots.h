/* Positions in SQLite's table of routines that the header of this build may lack. SQLite only appends to the table. Also C. */
#pragma once

#include <sqlite3ext.h>
#include <stddef.h>  // NOLINT(modernize-deprecated-headers)

/* sqlite3_is_interrupted() came with SQLite 3.41. */
enum { kIsInterruptedSlot = offsetof(sqlite3_api_routines, db_name) / sizeof(void*) + 2 };
