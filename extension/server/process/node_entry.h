// Everything that this process has of one node directory: a NodeServer if it is the host, a HostWatcher if it is a
// guest. A process that has changed between the two has several of them, and the newest ones count.
//
// NodeRegistry shares an entry with whoever uses the node, such as a connection. The entry belongs to the directory
// itself and not to its path: if another directory takes the path, that one gets another entry [G33]. Any thread.
#pragma once

#include <sys/types.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <set>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "codec/base/io/descriptor_table.h"
#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "extension/server/process/host_watcher.h"
#include "extension/server/process/node_server.h"

namespace dqlite::extension {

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

  // True if the program is known to have closed the descriptors of this entry [G43].
  [[nodiscard]] bool has_lost_descriptors() const {
    return base::known_descriptor_epoch() != descriptor_epoch_;
  }

  // Counts those who keep the node running for its own sake. Each call with false follows one with true.
  void set_serving(bool is_serving);
  [[nodiscard]] bool is_serving() const { return serving_ > 0 && !has_left(); }

  // Keeps the node running when it is unused, because it was started for its own sake.
  void keep();
  // True if this process runs a private node, and only for its connections.
  [[nodiscard]] bool may_idle() const;

  // These three describe the `NodeUse`s.
  [[nodiscard]] bool has_uses() const { return uses_ > 0; }
  [[nodiscard]] Deadline last_use() const { return last_use_; }
  [[nodiscard]] std::thread::id last_user() const { return last_user_; }

  // Keeps opens from finding the entry. Called under the mutex of the NodeTable.
  void retire();
  [[nodiscard]] bool is_retired() const { return is_retired_; }
  // True if the node was stopped, and none of its threads uses the entry any more.
  [[nodiscard]] bool has_ended() const;

 private:
  friend class NodeUse;

  [[nodiscard]] std::string node_directory() const { return base::node_directory_in(directory_); }

  const std::string directory_;
  const uint32_t descriptor_epoch_ = base::watch_descriptors();
  std::atomic<NodeServer*> servers_{nullptr};
  std::atomic<HostWatcher*> watchers_{nullptr};
  std::atomic<int> serving_{0};
  std::atomic<bool> is_retired_{false};
  std::atomic<bool> is_kept_{false};
  std::atomic<int> uses_{0};
  std::atomic<Deadline> last_use_{Clock::now()};
  std::atomic<std::thread::id> last_user_{};

  // The next three are constant once this is set.
  std::atomic<bool> is_identified_{false};
  // `dqlite-node`. While it is open, no new directory gets its inode number or that of its parent.
  std::shared_ptr<const base::OpenDirectory> opened_;
  ino_t inode_ = 0;
  ino_t parent_inode_ = 0;
};

// The entries of this process. NodeRegistry adds them, and NodeStopper removes them.
struct NodeTable {
  using Entries = std::vector<std::shared_ptr<NodeEntry>>;

  // Returns the entry that an open finds, or null.
  std::shared_ptr<NodeEntry> current(const std::string& canonical_directory) DQLITE_REQUIRES(mutex);

  Mutex mutex;  // never held while a NoFork is created
  // Changed only under a NoFork. An entry that is here alone has no user, and gets one only under the mutex.
  Entries entries DQLITE_GUARDED_BY(mutex);
  // Directories whose node is being started or attached to.
  std::set<std::string> opening DQLITE_GUARDED_BY(mutex);
  Condition opened;
};

// One use of a node, from the beginning of an open until the close. It keeps the entry alive. The destructor may wait
// for the disk, but calls neither SQLite nor the registry (NodeUsage::remove_user).
class NodeUse {
 public:
  explicit NodeUse(std::shared_ptr<NodeEntry> entry);
  ~NodeUse();
  NodeUse(const NodeUse&) = delete;
  NodeUse& operator=(const NodeUse&) = delete;

 private:
  const std::shared_ptr<NodeEntry> entry_;
  NodeServer* const server_;  // null in a guest
};

}  // namespace dqlite::extension
