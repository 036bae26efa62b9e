/* SQLite's types, including sqlite3_api_routines, without the macros that redirect an extension's calls. */
#ifndef DQLITE_LAUNCHER_SQLITE_TYPES_H
#define DQLITE_LAUNCHER_SQLITE_TYPES_H

#define SQLITE_CORE
#include <sqlite3ext.h>

#endif
