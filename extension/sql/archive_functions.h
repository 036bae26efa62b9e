// The work of the SQL functions dqlite_restore() and dqlite_archive_*(), the table dqlite_archive, and the table
// dqlite_history(from [, to, archive, database]): the rows that each archived transaction has inserted, updated and
// deleted in each table (extension/archive/history/).
//
// They read the store in the calling process, also in a guest. Called on application threads, inside a call of SQLite.
#pragma once

#include <span>
#include <string>

#include "codec/base/threads/worker.h"
#include "extension/archive/store/store.h"
#include "extension/server/admin/admin_command.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// Returns a JSON object that describes the file. After a failure no file is left.
Result<std::string> restore_from_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                         const Cancel& is_cancelled);
// Runs a command of the node's archiver, and returns a position.
Result<std::string> archive_on_node(sqlite3* handle, const admin::Request<admin::OptionalText>& request,
                                    const Cancel& is_cancelled);
// Returns the position of `latest`, after it has read all that a restore of it needs.
Result<std::string> check_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                  const Cancel& is_cancelled);
// Returns a JSON object that counts what was deleted.
Result<std::string> prune_archive(sqlite3* handle, std::span<sqlite3_value*> arguments,
                                  const Cancel& is_cancelled);

// Returns the SQLite result code for a failure. A damaged archive is no failure of the node or of the database.
inline int archive_error_code(const Status& status) {
  return status.code() == Code::kFull ? SQLITE_FULL : SQLITE_ERROR;
}

// These return an SQLite result code.
int register_archive_table(sqlite3* handle);
int register_history_table(sqlite3* handle);

}  // namespace dqlite::extension
