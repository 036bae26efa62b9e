/* The part of libsqlite-quorum.a that dqlite.so lacks: dqlite_register(), and the table through which the extension calls SQLite.

   SQLite passes its own table only while it opens a connection, and never if it was built with SQLITE_OMIT_LOAD_EXTENSION. So
   this table is filled by the linker. Its references are weak: a routine that the program's SQLite omits is null, as in SQLite's
   table, and the order of the two libraries on the command line does not matter. */
#include <pthread.h>
#include <sqlite3ext.h>
#include <stddef.h>

#include "sqlite_quorum.h"
#include "vfs/os/routine_slots.h"

extern void linked_is_interrupted(void) __asm__("sqlite3_is_interrupted") __attribute__((weak));

void dqlite_restore_variables(void); /* unregistered_open.cc */

static union {
  sqlite3_api_routines routines;
  void (*slots[kIsInterruptedSlot + 1])(void);
} table;

/* The macros of sqlite3ext.h turn each sqlite3_NAME into a field of `sqlite3_api`. */
static sqlite3_api_routines* const sqlite3_api = &table.routines;

#define LINK(name)                                                                   \
  do {                                                                               \
    extern void linked_##name(void) __asm__("sqlite3_" #name) __attribute__((weak)); \
    sqlite3_##name = (__typeof__(sqlite3_##name))linked_##name;                      \
  } while (0)

/* tests/packages/link_test.py checks that this list has every routine that the extension uses. */
static void fill_routines(void) {
  LINK(auto_extension); LINK(backup_step); LINK(bind_blob64); LINK(bind_double); LINK(bind_int64); LINK(bind_null);
  LINK(bind_parameter_count); LINK(bind_text64); LINK(blob_close); LINK(busy_handler); LINK(busy_timeout); LINK(cancel_auto_extension);
  LINK(changes); LINK(clear_bindings); LINK(close); LINK(close_v2); LINK(collation_needed); LINK(column_blob);
  LINK(column_bytes); LINK(column_count); LINK(column_decltype); LINK(column_double); LINK(column_int);
  LINK(column_int64); LINK(column_name); LINK(column_text); LINK(column_type); LINK(commit_hook);
  LINK(compileoption_used); LINK(complete); LINK(context_db_handle); LINK(create_collation); LINK(create_filename);
  LINK(create_function); LINK(create_function_v2); LINK(create_module_v2); LINK(data_count); LINK(database_file_object);
  LINK(db_config); LINK(db_filename); LINK(db_mutex); LINK(db_name); LINK(db_readonly); LINK(db_release_memory); LINK(db_status);
  LINK(declare_vtab); LINK(drop_modules); LINK(errmsg); LINK(errstr); LINK(exec); LINK(expired); LINK(extended_errcode);
  LINK(extended_result_codes); LINK(file_control); LINK(filename_journal); LINK(filename_wal); LINK(finalize);
  LINK(free); LINK(free_filename); LINK(get_autocommit); LINK(interrupt); LINK(last_insert_rowid); LINK(libversion);
  LINK(libversion_number); LINK(limit); LINK(log); LINK(mprintf); LINK(msize); LINK(mutex_alloc); LINK(mutex_enter);
  LINK(mutex_leave); LINK(mutex_try); LINK(next_stmt); LINK(open_v2); LINK(prepare_v2); LINK(prepare_v3);
  LINK(progress_handler); LINK(reset); LINK(result_blob); LINK(result_blob64); LINK(result_double); LINK(result_error);
  LINK(result_error_code); LINK(result_error_nomem); LINK(result_int); LINK(result_int64); LINK(result_null);
  LINK(result_text); LINK(result_text64); LINK(result_zeroblob); LINK(set_authorizer); LINK(sql); LINK(step);
  LINK(stmt_busy); LINK(stmt_readonly); LINK(stmt_status); LINK(strglob); LINK(stricmp); LINK(strlike); LINK(system_errno);
  LINK(table_column_metadata); LINK(threadsafe); LINK(total_changes); LINK(txn_state); LINK(uri_boolean); LINK(uri_key); LINK(uri_parameter);
  LINK(user_data); LINK(value_blob); LINK(value_bytes); LINK(value_double); LINK(value_dup); LINK(value_free); LINK(value_int);
  LINK(value_int64); LINK(value_numeric_type); LINK(value_text); LINK(value_type); LINK(vfs_find); LINK(vfs_register); LINK(vtab_config);
  table.slots[kIsInterruptedSlot] = linked_is_interrupted;
}

static void prepare(void) {
  fill_routines();
  dqlite_restore_variables();
}

/* Returns null if the program has no SQLite. Called by the entry point (extension/dqlite.cc). */
const sqlite3_api_routines* dqlite_linked_routines(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, prepare);
  return sqlite3_vfs_find != NULL ? sqlite3_api : NULL;
}

__attribute__((visibility("default"))) int dqlite_register(void) {
  if (dqlite_linked_routines() == NULL) return SQLITE_MISUSE;

  char* cause = NULL;
  const int code = sqlite3_dqlite_init(NULL, &cause, NULL);
  /* dqlite-run recognizes the library in a program by this text (extension/programs/common/binaries/reachability.c). */
  if (cause != NULL) sqlite3_log(code, "dqlite_register failed: %s", cause);
  sqlite3_free(cause);
  return code;
}
