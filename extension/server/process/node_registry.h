// All nodes of this process, one for each directory. The first open of a database starts the node of its
// directory, or attaches to the process that runs it. Either lasts until NodeStopper ends it.
//
// The VFS asks for the node of a database (vfs::NodeProvider), SQL functions for that of a connection, and
// the handlers of exit() and fork() for all of them. Any thread. The registry and the nodes that are in use are
// leaked on purpose: threads of the application may still use them while static objects are destroyed [B6].
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "extension/server/admin/admin_command.h"
#include "extension/server/process/node_stopper.h"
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
  bool has_ended_node_with(const std::string& path) override { return stopper_.has_ended_node_with(path); }
  bool prepare_kill(const std::string& kept) override;
  bool exit_stops_node() override { return exit_stops_node_except(""); }
  bool has_host_in_group() override;
  bool has_other_members(const std::string& directory) override;
  Result<codec::LockAnswer> ask_for_lock(vfs::NodeAccess& node, const std::string& database,
                                         const codec::LockRequest& request, int timeout_ms) override;

  // --- for a caller that keeps `access` alive, as a connection does ---
  NodeEntry& entry_of(const vfs::NodeAccess& access);
  // Returns null if the node does not run in this process.
  NodeServer* server_of(const vfs::NodeAccess& access);
  // Runs a command in whichever process has the node, and returns the answer as rows.
  Result<SqlRows> run_command(const vfs::NodeAccess& access, const admin::EncodedRequest& request,
                              const CommandCall& call);
  // Returns null if this process has never been a guest of the node.
  HostWatcher* watcher_of(const vfs::NodeAccess& access) { return entry_of(access).watcher(); }

  [[nodiscard]] NodeStopper& stopper() { return stopper_; }
  // Closes the descriptors of all nodes in a forked child. Takes no lock.
  void close_after_fork();

 private:
  Result<vfs::OpenedNode> open_once(const vfs::OpenRequest& request, bool create);
  std::shared_ptr<NodeEntry> find_entry(const std::string& directory);
  Result<std::shared_ptr<NodeEntry>> enter_once(const std::string& directory, const vfs::OpenRequest& request,
                                                bool create, bool& is_first);
  Status enter(NodeEntry& entry, const vfs::OpenRequest& request, bool create);
  Result<NodeServer*> start(NodeEntry& entry, const vfs::OpenParameters& parameters,
                            const StartCaller& caller);
  Status attach(NodeEntry& entry, vfs::HeldDescriptor socket, const vfs::OpenRequest& request, bool create);
  std::unique_ptr<HostWatcher> new_watcher(NodeEntry& entry, std::optional<vfs::HeldDescriptor> socket);
  NodeTable::Entries all_entries();
  bool exit_stops_node_except(const std::string& directory);

  NodeTable table_;
  NodeStopper stopper_{table_};
  std::atomic<int> pending_kills_{0};  // calls of `prepare_kill` that are running or have succeeded
};

// The registry of this process.
NodeRegistry& node_registry();

}  // namespace dqlite::extension
