// The node that an SQL function or table works on: that of the connection on which it is called.
//
// This is the node of the main database if that is replicated, else the node of the first replicated database
// that was attached. Called on application threads, inside a call of SQLite.
#pragma once

#include "codec/base/status.h"
#include "extension/server/admin/admin_command.h"
#include "extension/server/process/host_watcher.h"
#include "vfs/sqlite/connection.h"

namespace dqlite::extension {

struct ConnectionNode {
  vfs::Connection* connection = nullptr;

  // Null in a guest, which may become the host at any moment.
  [[nodiscard]] LocalNode* local() const;
  // Null if this process has never been a guest of the node.
  [[nodiscard]] HostWatcher* watcher() const;
  // True if this process has left the node, as by dqlite_stop().
  [[nodiscard]] bool is_stopped() const;
  // Runs `command` in whichever process has the node, with the connection's time-out.
  Result<SqlRows> run(const AdminCommand& command, CommandCall call = {}) const;
};

// Runs `command` in whichever process has the node, which this process must have opened.
Result<SqlRows> run_command_on(const vfs::NodeAccess& node, const AdminCommand& command,
                               const CommandCall& call);

// Returns kRefused, with what to do, if the connection has no replicated database, or a transaction from
// before fork().
Result<ConnectionNode> node_of_connection(sqlite3* handle);

}  // namespace dqlite::extension
