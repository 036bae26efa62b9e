// Ends the nodes of this process: on request, at a resignation or an exit, if their directory [G33] or their descriptors [G43] are
// gone, and if they are unused while resources are short (unused_node_limit.h). Any thread.
//
// A node that ends without a request is first retired, so that no open finds it, and then stopped without a checkpoint. It is
// destroyed when its last user has left and its threads have ended. An open in this process waits for the stop, and starts another
// node. To other processes, the stop is like an exit.
#pragma once

#include <deque>
#include <map>

#include "extension/server/process/node_entry.h"

namespace dqlite::extension {

// These two return why an open is refused.
Status was_stopped(const std::string& directory);
Status descriptors_are_lost(const NodeEntry& entry);

class NodeStopper {
 public:
  using NewWatcher = std::function<std::unique_ptr<HostWatcher>()>;

  explicit NodeStopper(NodeTable& table) : table_(table) {}

  // Takes this process out of the node, which stops with its last process. Opens of its databases fail until `allow_restart`.
  void stop_until_restart(NodeEntry& entry, Deadline deadline);
  // Takes this process out of all nodes when it exits. Each node in use gets an equal share of the time.
  void stop_all(Deadline deadline);
  // Stops `server` for a guest that takes over, and makes this process a guest. Throws, with nothing changed, if
  // the system refuses a thread.
  void resign(NodeEntry& entry, NodeServer& server, ResignationCause cause, const NewWatcher& new_watcher);

  // --- the steps of an open, in their order ---
  // Returns when the nodes that have lost their descriptors have stopped, because no other node can start before.
  Status stop_lost();
  // Retires a stopped node, so that the open of the node itself (vfs::open_node) starts another.
  Status allow_restart(const std::string& directory);
  // Returns when no node of an earlier directory at that path runs, because it would write into the new directory.
  Status free_path(const std::string& directory, const std::string& name);
  // Ends the nodes that are due. The thread `dqlite-sweep` calls this too.
  void sweep(bool lacks_descriptors = false);
  Status check_not_stopped(const std::string& directory);
  // Starts that thread. `is_new` is true if the directory had no node before.
  void note_start(const std::string& directory, bool is_new);

  // True if `path` is a database of a node that has ended. Its plain path must still lead to the node.
  bool has_ended_node_with(const std::string& path);

 private:
  void stop(NodeEntry& entry, Deadline deadline);
  std::vector<NodeEntry*> unused_entries() DQLITE_REQUIRES(table_.mutex);
  size_t affordable_unused_nodes();
  void retire_unused(size_t limit, bool lacks_descriptors) DQLITE_REQUIRES(table_.mutex);
  void retire_lost() DQLITE_REQUIRES(table_.mutex);

  NodeTable& table_;
  // Serializes `stop`, `resign` and `stop_all`, so that the process does not exit within one.
  Mutex stopping_;
  bool has_sweeper_ DQLITE_GUARDED_BY(table_.mutex) = false;
  bool is_exiting_ DQLITE_GUARDED_BY(table_.mutex) = false;
  // By directory: the instance of a node that dqlite_stop() has stopped. A new directory at that path has another.
  std::map<std::string, uint64_t> stopped_ DQLITE_GUARDED_BY(table_.mutex);
  std::map<std::string, std::set<std::string>> ended_databases_ DQLITE_GUARDED_BY(table_.mutex);
  // The directories of the nodes that were ended as idle, the newest last, and how many of them were opened again.
  std::deque<std::string> ended_idle_ DQLITE_GUARDED_BY(table_.mutex);
  size_t restarts_ DQLITE_GUARDED_BY(table_.mutex) = 0;
};

}  // namespace dqlite::extension
