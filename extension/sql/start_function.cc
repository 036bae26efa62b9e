#include "extension/sql/start_function.h"

#include <chrono>
#include <string>
#include <variant>

#include "codec/base/clock.h"
#include "extension/process/host_watcher.h"
#include "extension/process/node_registry.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {

Status start_node(const SqlRow& arguments) {
  const std::string* directory = std::get_if<std::string>(&arguments.front());
  const bool founds = arguments.size() > 1 && arguments[1] == SqlValue(std::string("found"));
  if (directory == nullptr || directory->empty() || (arguments.size() > 1 && !founds)) {
    return {
        Code::kInvalid,
        "dqlite_start takes the directory of a node and optionally 'found', as in dqlite_start('/var/lib/app')"};
  }
  const Result<vfs::OpenedNode> opened = vfs::open_node(*directory);
  if (!opened) return opened.status();
  if (HostWatcher* watcher = node_registry().watcher_of(*opened->node)) watcher->set_serving(true);
  NodeServer* server = node_registry().server_of(*opened->node);
  if (!founds || server == nullptr) return Status::ok();
  LocalNode& node = server->node();
  if (node.is_meant_to_join() || node.consensus().node_state() != raft::NodeState::kNew) return Status::ok();
  return node.cluster_bootstrap().found(Clock::now() + std::chrono::milliseconds(opened->timeout_ms));
}

}  // namespace dqlite::extension
