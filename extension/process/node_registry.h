// All nodes of this process, one for each directory. The first open of a database starts the node of its
// directory, or attaches to the process that runs it. Either lasts until the process exits, or until the directory is
// deleted and nobody uses the node; the thread `dqlite-sweep` checks that.
//
// The VFS asks for the node of a database (vfs::NodeProvider), SQL functions for that of a connection, and
// the handlers of exit() and fork() for all of them. Any thread. The registry and the nodes that are in use are
// leaked on purpose: threads of the application may still use them while static objects are destroyed [B6].
#pragma once

#include <sys/types.h>

#include <atomic>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/mutex.h"
#include "codec/base/node_files.h"
#include "extension/process/host_watcher.h"
#include "extension/process/node_server.h"
#include "vfs/sqlite/sqlite_vfs.h"

namespace dqlite::extension {

// Everything that this process has of one node directory: a NodeServer if it is the host, a HostWatcher if it is a
// guest. A process that has changed between the two has several of them, and the newest ones count.
//
// NodeRegistry shares an entry with whoever uses the node, such as a connection. The entry belongs to the directory
// itself and not to its path: if another directory takes the path, that one gets another entry [G33]. Any thread.
class NodeEntry {
 public:
  // `directory` is a canonical path.
  explicit NodeEntry(std::string directory) : directory_(std::move(directory)) {}
  // Only for an entry that is empty or `has_ended`.
  ~NodeEntry();
  NodeEntry(const NodeEntry&) = delete;
  NodeEntry& operator=(const NodeEntry&) = delete;

  [[nodiscard]] const std::string& directory() const { return directory_; }
  NodeServer* add(std::unique_ptr<NodeServer> server);
  HostWatcher* add(std::unique_ptr<HostWatcher> watcher);
  // These two return the newest one, from which `next` leads to the others, or null. They take no lock.
  [[nodiscard]] NodeServer* server() const { return servers_; }
  [[nodiscard]] HostWatcher* watcher() const { return watchers_; }
  [[nodiscard]] bool is_guest() const;
  // Returns the node for a new connection; null while the entry is empty.
  [[nodiscard]] vfs::NodeAccess* access() const;
  [[nodiscard]] bool contains(const vfs::NodeAccess& access) const;
  // True if this process has left the node, as with dqlite_stop().
  [[nodiscard]] bool has_left() const;
  // True if connections of other processes use the node through this one.
  [[nodiscard]] bool has_guests() const;

  // Remembers which directory has the path now. Called once. Without it the directory always counts as in place.
  void identify_directory();
  // False if `dqlite-node` was deleted or moved.
  [[nodiscard]] bool is_in_place() const;
  // True if `dqlite-node` was deleted. Unlike a move, that cannot be undone.
  [[nodiscard]] bool is_deleted() const;
  // True if the path of the databases' directory leads to another directory than before, or to none.
  [[nodiscard]] bool is_parent_replaced() const;

  // Counts those who keep the node running for its own sake. Each call with false follows one with true.
  void set_serving(bool is_serving);
  [[nodiscard]] bool is_serving() const { return serving_ > 0; }

  // Keeps opens from finding the entry. Called under the registry's mutex.
  void retire() { is_retired_ = true; }
  [[nodiscard]] bool is_retired() const { return is_retired_; }
  // True if the node was stopped, and none of its threads uses the entry any more.
  [[nodiscard]] bool has_ended() const;

 private:
  [[nodiscard]] std::string node_directory() const { return directory_ + "/dqlite-node"; }

  const std::string directory_;
  std::atomic<NodeServer*> servers_{nullptr};
  std::atomic<HostWatcher*> watchers_{nullptr};
  std::atomic<int> serving_{0};
  std::atomic<bool> is_retired_{false};

  // The next three are constant once this is set.
  std::atomic<bool> is_identified_{false};
  // `dqlite-node`. While it is open, no new directory gets its inode number or that of its parent.
  std::shared_ptr<const base::OpenDirectory> opened_;
  ino_t inode_ = 0;
  ino_t parent_inode_ = 0;
};

class NodeRegistry : public vfs::NodeProvider {
 public:
  // --- vfs::NodeProvider ---
  // Two threads that open the same directory at the same time start one node. Opens of different directories
  // do not wait for each other.
  Result<vfs::OpenedNode> open(const vfs::OpenRequest& request, bool create) override;
  std::shared_ptr<vfs::NodeAccess> find(const std::string& directory) override;
  vfs::Path split_at_node(const std::string& path) override;
  bool runs(const std::string& directory) override;

  // --- for a caller that keeps `access` alive, as a connection does ---
  NodeEntry& entry_of(const vfs::NodeAccess& access);
  // Returns null if the node does not run in this process.
  NodeServer* server_of(const vfs::NodeAccess& access);
  // Returns null if this process has never been a guest of the node.
  HostWatcher* watcher_of(const vfs::NodeAccess& access) { return entry_of(access).watcher(); }
  // Takes this process out of the node, which stops with its last process.
  void stop(const vfs::NodeAccess& access, Deadline deadline) { stop(entry_of(access), deadline); }

  // Does what `stop` does for all nodes, when the process exits. Each gets an equal share of the time that is left.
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

  // --- nodes whose directory is gone ---
  Status free_path(const std::string& directory, const std::string& name);
  void start_sweeper();
  void sweep();

  // Serializes `stop`, `resign` and `stop_all`, so that the process does not exit within one.
  Mutex stopping_;
  Mutex mutex_;  // never held while a NoFork is created
  // Changed only under a NoFork. An entry that is here alone has no user, and gets one only under the mutex.
  Entries entries_ DQLITE_GUARDED_BY(mutex_);
  // Directories whose node is being started or attached to.
  std::set<std::string> opening_ DQLITE_GUARDED_BY(mutex_);
  Condition opened_;
  bool has_sweeper_ DQLITE_GUARDED_BY(mutex_) = false;
};

// The registry of this process.
NodeRegistry& node_registry();

}  // namespace dqlite::extension
