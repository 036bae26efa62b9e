// The work of the SQL functions dqlite_backup() and dqlite_backup_all(). Each waits until its node has the data that the
// connection's `read` requires, checks the target path, and has the backup written (vfs/database/backup.h). Called on application threads,
// inside a call of SQLite.
#pragma once

#include <memory>
#include <string>

#include "codec/base/status.h"
#include "codec/base/threads/worker.h"
#include "extension/client/host_connector.h"
#include "extension/sql/connection_node.h"
#include "raft/tls/keyring.h"
#include "vfs/os/files.h"

namespace dqlite::extension {

inline bool is_file_path(const std::string& path) {
  return !path.empty() && !path.ends_with('/') && !path.starts_with("file:");
}
// Returns the absolute path of the file that is to be written. Its directory must exist, and belong to no node.
Result<std::string> check_backup_target(const std::string& path);

// The first two are the arguments of vfs::BackupFile.
struct BackupTarget {
  std::string path;
  std::shared_ptr<vfs::DataFile> unnamed{};
  bool allows_stale = false;  // true if the node need not confirm that it has all committed transactions
};

// Reads the optional last argument of a backup, which is at `index`. Returns true for 'stale', and fails for any other value.
Result<bool> read_stale_argument(const SqlRow& arguments, size_t index);

// Returns the log index of the state that was written. A backup that is cancelled leaves no file.
Result<uint64_t> back_up(sqlite3* handle, const BackupTarget& given, const std::string& schema,
                         const Cancel& is_cancelled);
// Returns the size of the file in bytes. `location` names a database as 'host:port/name', which `?tls=` may follow.
// Its node may run in any process and belong to any cluster.
Result<uint64_t> back_up_remote(sqlite3* handle, const BackupTarget& given, const std::string& location,
                                const Cancel& is_cancelled);

// Writes all databases of the node, at one position, to the new directory that the arguments name. Returns a JSON object.
Result<SqlRows> back_up_all(const ConnectionNode& node, const SqlRow& arguments, const Cancel& is_cancelled);

// Fails as a backup would unless the node has the data that the connection's `read` requires.
Status check_newest(const ConnectionNode& node, const Cancel& is_cancelled);

// Returns true for 'host:port/name' and 'host/name'.
bool is_remote_database(const std::string& text);

}  // namespace dqlite::extension
