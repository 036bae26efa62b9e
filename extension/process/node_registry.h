// All nodes of this process, one for each directory. The first open of a database starts the node of its
// directory, or attaches to the process that runs it. Either lasts until the process exits. A process
// that has changed between host and guest has several of them, and the newest ones count.
//
// The VFS asks for the node of a database (vfs::NodeProvider), SQL functions for that of a connection, and
// the handlers of exit() and fork() for all of them. Any thread. Nodes and registry are
// leaked on purpose: threads of the application may still use them while static objects are destroyed [B6].
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <set>
#include <string>

#include "codec/base/mutex.h"
#include "extension/process/host_watcher.h"
#include "extension/process/node_server.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {

class NodeRegistry : public vfs::NodeProvider {
 public:
  // --- vfs::NodeProvider ---
  // Two threads that open the same directory at the same time start one node. Opens of different directories
  // do not wait for each other.
  Result<vfs::OpenedNode> open(const vfs::OpenRequest& request, bool create) override;
  vfs::NodeAccess* find(const std::string& directory) override;

  // Returns null if the node does not run in this process.
  NodeServer* server_of(const vfs::NodeAccess& access);
  // Returns null if this process has never been a guest of the node.
  HostWatcher* watcher_of(const vfs::NodeAccess& access);
  // Takes this process out of the node, which stops with its last process.
  void stop(const vfs::NodeAccess& access, Deadline deadline);
  // Stops `server` for a guest that takes over, and makes this process a guest. Throws, with nothing changed, if
  // the system refuses a thread.
  void resign(NodeServer& server, ResignationCause cause);
  // Does what `stop` does for all nodes, when the process exits. Each gets an equal share of the time that is left.
  void stop_all(Deadline deadline);
  // The newest node, from which `next` leads to all others. Takes no lock.
  [[nodiscard]] NodeServer* first() const { return first_.load(std::memory_order_acquire); }

 private:
  Result<bool> enter_once(const std::string& directory, const vfs::OpenRequest& request, bool create);
  Status enter(const std::string& directory, const vfs::OpenRequest& request, bool create);
  Result<NodeServer*> start(const std::string& directory, const vfs::OpenParameters& parameters,
                            LocalNode::Start how);
  Status attach(const std::string& directory, vfs::HeldDescriptor socket, const vfs::OpenRequest& request,
                bool create);
  std::unique_ptr<HostWatcher> new_watcher(const std::string& directory,
                                           std::optional<vfs::HeldDescriptor> socket);
  void stop_each(Deadline begin, Deadline deadline);
  vfs::NodeAccess* find_access(const std::string& canonical_directory);

  std::atomic<NodeServer*> first_{nullptr};
  std::atomic<HostWatcher*> watchers_{nullptr};
  Mutex
      stopping_;  // serializes `stop`, `resign` and `stop_all`, so that the process does not exit within one
  Mutex mutex_;
  std::set<std::string> opening_
      DQLITE_GUARDED_BY(mutex_);  // directories whose node is being started or attached to
  Condition opened_;
};

// The registry of this process.
NodeRegistry& node_registry();

}  // namespace dqlite::extension
