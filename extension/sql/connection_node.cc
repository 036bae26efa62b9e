#include "extension/sql/connection_node.h"

#include "extension/server/process/node_registry.h"
#include "vfs/sqlite/connection_registry.h"

namespace dqlite::extension {

Result<ConnectionNode> node_of_connection(sqlite3* handle) {
  DQLITE_TRY(vfs::reopen_inherited(handle));
  vfs::Connection* connection = vfs::connection_of(handle, "main");
  if (connection == nullptr) {
    std::vector<vfs::Connection*> attached = vfs::ConnectionRegistry::of(handle);
    if (!attached.empty()) connection = attached.front();
  }
  if (connection == nullptr) {
    return Status(Code::kRefused,
                  "this connection has no replicated database; open one with file:...?vfs=dqlite");
  }
  return ConnectionNode{connection};
}

LocalNode* ConnectionNode::local() const {
  NodeServer* server = node_registry().server_of(connection->node());
  return server == nullptr ? nullptr : &server->node();
}

HostWatcher* ConnectionNode::watcher() const {
  return node_registry().watcher_of(connection->node());
}

bool ConnectionNode::is_stopped() const {
  LocalNode* node = local();
  return node != nullptr ? node->shutdown().has_left() : watcher()->is_stopped();
}

Result<SqlRows> ConnectionNode::run(const admin::EncodedRequest& request, CommandCall call) const {
  call.timeout_ms = connection->options().timeout_ms;
  const vfs::Fencing fencing = connection->fencing();
  call.fence = fencing.fences().first;

  Result<SqlRows> rows = run_command_on(connection->node(), request, call);
  if (!rows.is_ok()) return fencing.explain(rows.status());
  return rows;
}

Result<SqlRows> run_command_on(const vfs::NodeAccess& node, const admin::EncodedRequest& request,
                               const CommandCall& call) {
  return node_registry().run_command(node, request, call);
}

}  // namespace dqlite::extension
