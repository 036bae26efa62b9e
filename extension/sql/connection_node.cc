#include "extension/sql/connection_node.h"

#include "extension/server/process/node_registry.h"
#include "extension/server/sharing/remote_call.h"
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
  call.fence = connection->fence();
  return run_command_on(connection->node(), request, call);
}

Result<SqlRows> run_command_on(const vfs::NodeAccess& node, const admin::EncodedRequest& request,
                               const CommandCall& call) {
  if (NodeServer* server = node_registry().server_of(node)) return run_locally(request, server->node(), call);
  return call_host(node_registry().watcher_of(node)->guest(), request, call);
}

}  // namespace dqlite::extension
