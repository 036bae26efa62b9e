#include "extension/sql/backup_function.h"

#include <climits>
#include <cstdlib>
#include <cstring>

#include "extension/gateway/database_dump.h"
#include "extension/sharing/guest_backup.h"
#include "extension/sql/key_functions.h"
#include "extension/sql/remote_backup.h"
#include "vfs/access/database_identity.h"
#include "vfs/database/backup.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {
namespace {

const char kNodeDirectory[] = "dqlite-node";

// Waits as a read on this connection would: after a start until the node shows what it had acknowledged
// before, and with read=linearizable until it has applied all that is committed.
Status wait_to_read(const ConnectionNode& node, const vfs::DatabaseAccess& database) {
  (void)database.state->wait_timed_out();
  DQLITE_TRY(database.state->has_state());
  if (!node.connection->options().linearizable) return Status::ok();
  const std::chrono::milliseconds timeout(node.connection->options().timeout_ms);
  return database.node->read_barrier(Clock::now() + timeout).in("read=linearizable");
}

}  // namespace

Result<std::string> check_backup_target(const std::string& path) {
  const size_t slash = path.rfind('/');
  const std::string name = slash == std::string::npos ? path : path.substr(slash + 1);
  if (!is_file_path(path)) {
    return Status(Code::kInvalid,
                  "invalid argument to dqlite_backup(): expected the path of a new file, as in "
                  "dqlite_backup('/backup/app.db')");
  }
  const std::string directory = slash == std::string::npos ? "." : path.substr(0, slash + 1);
  char resolved[PATH_MAX];
  if (::realpath(directory.c_str(), resolved) == nullptr) {
    return Status(Code::kRefused, "cannot write the backup " + path + ": cannot access the directory " +
                                      directory + ": " + std::strerror(errno));
  }
  const std::string parent = resolved;
  DQLITE_TRY_VALUE(bool is_node, vfs::posix_files().exists(parent + "/" + kNodeDirectory));
  if (is_node || (parent + "/").find(std::string("/") + kNodeDirectory + "/") != std::string::npos) {
    return Status(Code::kRefused,
                  "cannot write the backup: " + parent +
                      " is the directory of a node, which owns every file in it; choose another directory");
  }
  return (parent == "/" ? "" : parent) + "/" + name;
}

Result<uint64_t> back_up_remote(sqlite3* handle, const std::string& path, const std::string& location,
                                const Pause& pause) {
  DQLITE_TRY_VALUE(const std::string target, check_backup_target(path));
  std::string database = location;
  DQLITE_TRY_VALUE(const raft::tls::Security security, take_security(handle, database));
  if (!is_remote_database(database))
    return Status(Code::kInvalid,
                  "database name missing: add it to the address, as in 'db1.example:9001/app.db'");
  return fetch_backup(database, security, target, pause);
}

Result<uint64_t> back_up(sqlite3* handle, const std::string& path, const std::string& schema,
                         const Pause& pause) {
  vfs::Connection* connection = vfs::connection_of(handle, schema.c_str());
  if (connection == nullptr) {
    return Status(Code::kRefused, "cannot back up '" + schema +
                                      "': it is not a replicated database on this connection; "
                                      "pass 'main' or the schema name given in ATTACH");
  }
  DQLITE_TRY_VALUE(std::string target, check_backup_target(path));
  const ConnectionNode node{connection};  // an attached database may belong to another node than the main one
  DQLITE_TRY_VALUE(const vfs::DatabaseAccess access,
                   connection->node().access_id(connection->name(), connection->database_id(),
                                                connection->options().timeout_ms));
  DQLITE_TRY(wait_to_read(node, access));
  if (access.state->committed().mark.page_count == 0 && access.state->availability())
    return refuse_unwritten(connection->node().directory(), connection->name());
  // A process that has just become the host reads as a guest until its node has caught up.
  LocalNode* local = node.local();
  if (local == nullptr || access.node != &local->access()) {
    const std::string original = connection->node().directory() + "/" + connection->name();
    return write_guest_backup(*access.state, original, target, pause);
  }
  DQLITE_TRY_VALUE(const vfs::SharedDatabase database,
                   vfs::find_database(local->databases(), connection->name(), access.write->id()));
  return vfs::write_backup(vfs::posix_files(), *database, target, pause);
}

}  // namespace dqlite::extension
