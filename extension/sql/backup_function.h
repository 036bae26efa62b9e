// The work of the SQL function dqlite_backup(): finds the database, waits as a read on its connection would,
// checks the target path, and has the backup written (vfs/database/backup.h). Called on application threads,
// inside a call of SQLite.
#pragma once

#include <string>

#include "extension/sql/connection_node.h"

namespace dqlite::extension {

struct BackupOutcome {
  // log index of the state that was written; for a remote database the size of the file in bytes
  uint64_t value = 0;
  bool was_interrupted = false;  // sqlite3_interrupt() ended the backup; no file is left
};

// `location` names a database as 'host:port/name', which `?tls=` may follow. Its node may run in any process and
// belong to any cluster.
Result<BackupOutcome> back_up_remote(sqlite3* handle, const std::string& path, std::string location);
Result<BackupOutcome> back_up(sqlite3* handle, const std::string& path, const std::string& schema);

}  // namespace dqlite::extension
