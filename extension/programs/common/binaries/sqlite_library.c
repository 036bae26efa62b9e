#include "extension/programs/common/binaries/sqlite_library.h"

#include <dlfcn.h>
#include <stdio.h>

#include "extension/programs/common/binaries/sqlite_types.h"

typedef int Open(const char* name, void** handle);
typedef int Close(void* handle);
typedef int EntryPoint(void* handle, char** error, const sqlite3_api_routines* routines);
typedef int AutoExtension(EntryPoint* entry_point);

static _Thread_local const sqlite3_api_routines* passed_routines;

static int note_routines(void* handle, char** error, const sqlite3_api_routines* routines) {
  (void)handle;
  (void)error;
  passed_routines = routines;
  return SQLITE_OK;
}

/* The table has no symbol, but SQLite passes it to automatic extensions whenever a connection is opened. */
const sqlite3_api_routines* routines_of_library(void* library) {
  Open* open_database = (Open*)dlsym(library, "sqlite3_open");
  Close* close_database = (Close*)dlsym(library, "sqlite3_close");
  AutoExtension* begin = (AutoExtension*)dlsym(library, "sqlite3_auto_extension");
  AutoExtension* cancel = (AutoExtension*)dlsym(library, "sqlite3_cancel_auto_extension");
  if (!open_database || !close_database || !begin || !cancel) return nullptr;
  void* handle = nullptr;
  passed_routines = nullptr;
  begin(note_routines);
  open_database(":memory:", &handle);
  cancel(note_routines);
  close_database(handle);
  return passed_routines;
}

int load_extension_with(const sqlite3_api_routines* routines, const char* extension, char* reason,
                        unsigned long size) {
  if (!routines) {
    snprintf(reason, size,
             "this SQLite has no recognizable support for extensions; use a build without SQLITE_OMIT_LOAD_EXTENSION, or link "
             "libsqlite-quorum.a and call dqlite_register() before the open");
    return 0;
  }
  void* loaded = dlopen(extension, RTLD_NOW | RTLD_LOCAL);
  EntryPoint* entry_point = loaded ? (EntryPoint*)dlsym(loaded, "sqlite3_dqlite_init") : nullptr;
  if (!entry_point) {
    const char* why = dlerror();
    snprintf(reason, size, "cannot load %s: %s", extension, why ? why : "it is not the dqlite library");
    return 0;
  }
  char* error = nullptr;
  const int is_loaded = (entry_point(nullptr, &error, routines) & 0xff) == SQLITE_OK;
  if (!is_loaded) snprintf(reason, size, "%s", error ? error : "out of memory");
  routines->free(error);
  return is_loaded;
}
