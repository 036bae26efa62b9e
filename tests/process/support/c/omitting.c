/* Loads another extension as a SQLite that was built with SQLITE_OMIT_ options would: in its table of routines those are
   null that such options remove. The environment variable DQLITE_OMITTING names the library. If DQLITE_OMITTING_TABLES
   is set, the routines for virtual tables are missing. If DQLITE_OMITTING_FEW is set, those that better-sqlite3
   omits are missing. Otherwise all are, except those for virtual tables. */
#include <dlfcn.h>
#include <sqlite3ext.h>
#include <stdlib.h>
#include <string.h>
SQLITE_EXTENSION_INIT1

#define WITHOUT(routine) table.routine = 0

typedef int (*entry)(sqlite3*, char**, const sqlite3_api_routines*);

int sqlite3_omitting_init(sqlite3* handle, char** message, const sqlite3_api_routines* api) {
  static sqlite3_api_routines table; /* the other extension keeps a pointer to it */
  void* library = dlopen(getenv("DQLITE_OMITTING"), RTLD_NOW);
  entry load = library ? (entry)dlsym(library, "sqlite3_dqlite_init") : 0;
  SQLITE_EXTENSION_INIT2(api);
  if (!load) {
    *message = sqlite3_mprintf("%s", dlerror());
    return SQLITE_ERROR;
  }
  table = *api;
  if (getenv("DQLITE_OMITTING_TABLES")) {
    WITHOUT(create_module), WITHOUT(create_module_v2), WITHOUT(declare_vtab), WITHOUT(vtab_config);
    WITHOUT(vtab_on_conflict), WITHOUT(vtab_collation), WITHOUT(drop_modules);
    return load(handle, message, &table);
  }
  /* PROGRESS_CALLBACK, SHARED_CACHE */
  WITHOUT(progress_handler), WITHOUT(enable_shared_cache);
  /* DEPRECATED */
  WITHOUT(aggregate_count), WITHOUT(expired), WITHOUT(thread_cleanup), WITHOUT(transfer_bindings);
  WITHOUT(profile), WITHOUT(trace);
  if (getenv("DQLITE_OMITTING_FEW")) return load(handle, message, &table);
  /* AUTHORIZATION, COMPLETE, DECLTYPE, GET_TABLE, TRACE, COMPILEOPTION_DIAGS, WAL */
  WITHOUT(set_authorizer), WITHOUT(complete), WITHOUT(column_decltype);
  WITHOUT(free_table), WITHOUT(get_table), WITHOUT(trace_v2);
  WITHOUT(compileoption_get), WITHOUT(compileoption_used);
  WITHOUT(wal_autocheckpoint), WITHOUT(wal_checkpoint), WITHOUT(wal_hook);
  /* INCRBLOB */
  WITHOUT(bind_zeroblob), WITHOUT(blob_bytes), WITHOUT(blob_close), WITHOUT(blob_open);
  WITHOUT(blob_read), WITHOUT(blob_write), WITHOUT(blob_reopen);
  /* SQLITE_THREADSAFE=0 */
  WITHOUT(mutex_alloc), WITHOUT(mutex_enter), WITHOUT(mutex_free), WITHOUT(mutex_leave), WITHOUT(mutex_try);
  /* routines that exist only with an ENABLE option */
  WITHOUT(column_database_name), WITHOUT(column_table_name), WITHOUT(column_origin_name);
  WITHOUT(unlock_notify), WITHOUT(normalized_sql);
  return load(handle, message, &table);
}
