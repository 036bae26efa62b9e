// All nodes of this process, one for each directory. The first open of a database starts the node of its
// directory, or attaches to the process that runs it. Either lasts until the process exits, or until nobody uses the
// node and it is stopped, its directory is gone, or resources are short (unused_node_limit.h). It also ends if the
// program closes its descriptors (codec/base/io/descriptor_table.h). The thread `dqlite-sweep` and each start of a node check that.
//
// The VFS asks for the node of a database (vfs::NodeProvider), SQL functions for that of a connection, and
// the handlers of exit() and fork() for all of them. Any thread. The registry and the nodes that are in use are
// leaked on purpose: threads of the application may still use them while static objects are destroyed [B6].
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "extension/server/process/ended_nodes.h"
#include "extension/server/process/node_entry.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {

class NodeRegistry : public vfs::NodeProvider {
 public:
  // --- vfs::NodeProvider ---
  // Two threads that open the same directory at the same time start one node. Opens of different directories
  // do not wait for each other.
  Result<vfs::OpenedNode> open(const vfs::OpenRequest& request, bool create) override;
  std::shared_ptr<vfs::NodeAccess> find(const std::string& directory) override;
  base::Path split_at_node(const std::string& path) override;
  bool runs(const std::string& directory) override;
  bool has_ended_node_with(const std::string& path) override;
  bool prepare_kill(const std::string& kept) override;
  bool exit_stops_node() override { return exit_stops_node_except(""); }
  bool has_host_in_group() override;
  bool has_other_members(const std::string& directory) override;

  // --- for a caller that keeps `access` alive, as a connection does ---
  NodeEntry& entry_of(const vfs::NodeAccess& access);
  // Returns null if the node does not run in this process.
  NodeServer* server_of(const vfs::NodeAccess& access);
  // Returns null if this process has never been a guest of the node.
  HostWatcher* watcher_of(const vfs::NodeAccess& access) { return entry_of(access).watcher(); }
  // Takes this process out of the node, which stops with its last process. Opens of its databases fail from then on,
  // until the node itself is opened (vfs::open_node).
  void stop(const vfs::NodeAccess& access, Deadline deadline);

  // Does what `stop` does for all nodes, when the process exits. Each node in use gets an equal share of the time.
  void stop_all(Deadline deadline);
  // Closes the descriptors of all nodes in a forked child. Takes no lock.
  void close_after_fork();

 private:
  using Entries = std::vector<std::shared_ptr<NodeEntry>>;

  Result<vfs::OpenedNode> open_once(const vfs::OpenRequest& request, bool create);
  std::shared_ptr<NodeEntry> current(const std::string& canonical_directory) DQLITE_REQUIRES(mutex_);
  std::shared_ptr<NodeEntry> find_entry(const std::string& directory);
  Result<std::shared_ptr<NodeEntry>> enter_once(const std::string& directory, const vfs::OpenRequest& request,
                                                bool create, bool& is_first);
  Status enter(NodeEntry& entry, const vfs::OpenRequest& request, bool create);
  Result<NodeServer*> start(NodeEntry& entry, const vfs::OpenParameters& parameters,
                            const StartCaller& caller);
  Status attach(NodeEntry& entry, vfs::HeldDescriptor socket, const vfs::OpenRequest& request, bool create);
  std::unique_ptr<HostWatcher> new_watcher(NodeEntry& entry, std::optional<vfs::HeldDescriptor> socket);
  // Stops `server` for a guest that takes over, and makes this process a guest. Throws, with nothing changed, if
  // the system refuses a thread.
  void resign(NodeEntry& entry, NodeServer& server, ResignationCause cause);
  void stop(NodeEntry& entry, Deadline deadline);
  Entries all_entries();
  bool exit_stops_node_except(const std::string& directory);

  // --- nodes that dqlite_stop() has stopped ---
  Status allow_restart(const std::string& directory);
  Status check_not_stopped(const std::string& directory);

  // --- nodes that end ---
  std::vector<NodeEntry*> unused_entries() DQLITE_REQUIRES(mutex_);
  size_t affordable_unused_nodes();
  void retire_unused(size_t limit, bool lacks_descriptors) DQLITE_REQUIRES(mutex_);
  void retire_lost() DQLITE_REQUIRES(mutex_);
  Status stop_lost();
  Status free_path(const std::string& directory, const std::string& name);
  void start_sweeper();
  void sweep(bool lacks_descriptors = false);

  // Serializes `stop`, `resign` and `stop_all`, so that the process does not exit within one.
  Mutex stopping_;
  Mutex mutex_;  // never held while a NoFork is created
  // Changed only under a NoFork. An entry that is here alone has no user, and gets one only under the mutex.
  Entries entries_ DQLITE_GUARDED_BY(mutex_);
  // Directories whose node is being started or attached to.
  std::set<std::string> opening_ DQLITE_GUARDED_BY(mutex_);
  Condition opened_;
  bool has_sweeper_ DQLITE_GUARDED_BY(mutex_) = false;
  bool is_exiting_ DQLITE_GUARDED_BY(mutex_) = false;
  EndedNodes ended_ DQLITE_GUARDED_BY(mutex_);
  std::atomic<int> pending_kills_{0};  // calls of `prepare_kill` that are running or have succeeded
};

// The registry of this process.
NodeRegistry& node_registry();

}  // namespace dqlite::extension
