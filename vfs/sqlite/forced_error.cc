#include "vfs/sqlite/forced_error.h"

namespace dqlite::vfs {
namespace {

void raise_lack_of_memory(sqlite3_context* context, int /*count*/, sqlite3_value** /*values*/) {
  sqlite3_result_error_nomem(context);
}

}  // namespace

void force_step_error(sqlite3* handle) {
  // SQLITE_BUSY means that an earlier call has created the function.
  const int created = sqlite3_create_function(handle, "dqlite_fail_step", 0, SQLITE_UTF8 | SQLITE_DIRECTONLY,
                                              nullptr, raise_lack_of_memory, nullptr, nullptr);
  if (created != SQLITE_OK && created != SQLITE_BUSY) return;

  // The statement must use no table, because SQLite is in the middle of ending a transaction.
  sqlite3_exec(handle, "SELECT dqlite_fail_step()", nullptr, nullptr, nullptr);
}

}  // namespace dqlite::vfs
