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
  // As `run_command_on` and `call_node`, with the connection's time-out and fence.
  Result<SqlRows> run(const admin::EncodedRequest& request, CommandCall call = {}) const;
  template <typename Answer>
  admin::Outcome<Answer> call(const admin::Request<Answer>& request, const Cancel& is_cancelled = {}) const {
    return request.read_answer(run(request, {.is_cancelled = is_cancelled}));
  }
};

// Runs a command in whichever process has the node, which this process must have opened. Returns the answer as rows.
Result<SqlRows> run_command_on(const vfs::NodeAccess& node, const admin::EncodedRequest& request,
                               const CommandCall& call);
template <typename Answer>
admin::Outcome<Answer> call_node(const vfs::NodeAccess& node, const admin::Request<Answer>& request,
                                 const CommandCall& call) {
  return request.read_answer(run_command_on(node, request, call));
}

// Returns kRefused, with what to do, if the connection has no replicated database, or a transaction from
// before fork().
Result<ConnectionNode> node_of_connection(sqlite3* handle);

}  // namespace dqlite::extension
