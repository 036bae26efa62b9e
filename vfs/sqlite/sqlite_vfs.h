// The VFS named "dqlite": decides which files are replicated, and passes all others on to the application's own VFS.
//
// A file is replicated if it is opened as the main database of a connection through this VFS, or with
// `vfs=dqlite` in its own URI. ATTACH and VACUUM INTO inherit the VFS without having asked for it, so their
// files go to the application's VFS unless the node has them already [V-C1]. Temporary files, `:memory:`,
// super-journals and all other names are the application's.
//
// SQLite calls the VFS on the application's threads. vfs/sqlite/README.md lists the assumptions about SQLite.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "codec/base/status.h"
#include "vfs/options/open_request.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/replica/database_set.h"
#include "vfs/sqlite/connection.h"

namespace dqlite::vfs {

// The node that an open has found or started.
struct OpenedNode {
  NodeAccess* node = nullptr;
  int timeout_ms = 5000;
  uint64_t renumber_after = kRenumberAfter;       // only tests change it
  std::shared_ptr<void> owner{};                  // keeps the node from being destroyed
  int idle_ms = parameter::kIdle.default_amount;  // of the host
};

// Finds and starts nodes. The extension implements this (extension/server/process/node_registry.h). Any thread.
class NodeProvider {
 public:
  virtual ~NodeProvider() = default;
  // Returns the node of the file's directory, which has opened the database (`open_on_node`). Starts the node
  // if no process runs it. `create`: a directory that is not a node yet becomes one.
  virtual Result<OpenedNode> open(const OpenRequest& request, bool create) = 0;
  // Returns the node of `directory`; null if this process has not opened it.
  virtual std::shared_ptr<NodeAccess> find(const std::string& directory) = 0;
  // Splits a path at the nearest directory whose node this process has opened, or else at its last slash.
  virtual base::Path split_at_node(const std::string& path) { return base::locate_database(path); }
  // True if this process has opened the node that is in `directory` now, and not only an earlier one.
  virtual bool runs(const std::string& directory) { return find(directory) != nullptr; }
  // True if `path` is a database of a node that this process has ended because it was unused.
  virtual bool has_ended_node_with(const std::string& /*path*/) { return false; }
  // Returns false if this process runs any node, or is about to, except in the directory `kept`. After true, it starts no node any more.
  virtual bool prepare_kill(const std::string& /*kept*/) { return false; }
  // True if this process runs any node, is about to, or is the only one that could.
  virtual bool exit_stops_node() { return true; }
  // True if this process may host, and is in the process group of a host, like the workers of one server.
  virtual bool has_host_in_group() { return false; }
  // True if the node of `directory`, which need not be running, has met another member.
  virtual bool has_other_members(const std::string& /*directory*/) { return false; }
  // Takes the request of a connection to `database` to the leader, through whichever process runs the node.
  virtual Result<codec::LockAnswer> ask_for_lock(NodeAccess& /*node*/, const std::string& /*database*/,
                                                 const codec::LockRequest& /*request*/, int /*timeout_ms*/) {
    return Status(Code::kRefused, "this node has no locks");
  }
};

// Opens a database in the process that runs its node. `opened` joins the cluster that the URI names. A file with
// content must have been adopted before (vfs/sqlite/adopter.h).
Status open_on_node(DatabaseSet& set, const OpenRequest& request, bool create, int timeout_ms,
                    const std::function<Status(Database&)>& opened);

// Finds or starts the node of `directory` with the parameters of the environment, and opens no database.
Result<OpenedNode> open_node(const std::string& directory);

// Registers the VFS, but not as the default one. A second call changes nothing. `provider` lives as long as
// the process.
int register_vfs(NodeProvider& provider);

// The part of xFullPathname that follows the resolution of `name`, for a caller that has resolved it already. `resolved` has room
// for `size` bytes. Returns a result code of SQLite.
int accept_full_pathname(const char* name, int size, char* resolved);

// Returns false if a node may stop when this process exits: its own, or that of the dqlite-run which has started it. The node
// of `directory` does not count if its launcher expects the kill. After true, the process starts no node any more, and the caller must kill it.
bool prepare_kill(const std::string& directory);
// True if a failure of this process may stop a node, so that its first read must wait for a majority without a time limit. A server
// may stop all its workers if one of them fails, so these count too, unless they have chosen a `timeout`.
bool exit_may_stop_node(bool has_own_timeout);

// See NodeProvider for these two.
bool has_other_members(const std::string& directory);
Result<codec::LockAnswer> ask_for_lock(NodeAccess& node, const std::string& database,
                                       const codec::LockRequest& request, int timeout_ms);

// True if a node of this process has the database file `path`.
bool is_replicated_here(const char* path);
// True if `name`, as xOpen gets it, is the WAL of such a file.
bool is_replicated_wal(const char* name);

// Opens the databases of a handle again if this process has inherited it through fork(). Called before the node
// of a connection is used outside the VFS. kRefused: a transaction of the parent is open.
Status reopen_inherited(sqlite3* handle);

// Returns the connection behind an open main file of this VFS; null for any other file.
Connection* connection_of(sqlite3_file* file);
// Returns the connection of a database of `handle`: "main", or a name that ATTACH gave it. Null if it is not
// replicated.
Connection* connection_of(sqlite3* handle, const char* schema);

}  // namespace dqlite::vfs
