#include "vfs/sqlite/expired_attempts.h"

#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::vfs {

uint32_t ExpiredAttempts::count(sqlite3* handle) {
  sqlite3_stmt* writer = handle == nullptr ? nullptr : running_statements(handle).only_writer;
  if (writer == nullptr || (sqlite3_expired != nullptr && sqlite3_expired(writer) == 0)) {
    reset();
    return 0;
  }

  const int preparations = sqlite3_stmt_status(writer, SQLITE_STMTSTATUS_REPREPARE, 0);
  if (writer != statement_ || preparations <= preparations_) attempts_ = 0;
  statement_ = writer;
  preparations_ = preparations;
  return ++attempts_;
}

}  // namespace dqlite::vfs
