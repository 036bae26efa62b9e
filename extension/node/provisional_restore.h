// A restore that the next start of the node may undo.
//
// dqlite-run restores the databases before the program starts, and so creates a cluster without knowing the program's
// URI. If that URI has a network address, the node may have to join another cluster instead. It then becomes a new node
// again, which loses nothing, because no database was opened and no other machine could connect.
//
//   provisional    the boot counter of the start that has restored, and the names of the databases
//   discarding     the same file, from the decision to undo the restore until all other files are removed
//
// Any thread. The calls block on the disk.
#pragma once

#include <string>

#include "codec/base/mutex.h"
#include "raft/log/identity.h"
#include "vfs/options/open_request.h"
#include "vfs/replica/database_set.h"

namespace dqlite::extension {

class ProvisionalRestore {
 public:
  // `paths` must outlive this object.
  explicit ProvisionalRestore(const vfs::NodePaths& paths) : paths_(paths) {}

  // Keeps or undoes the restore of the previous start. Called first, with the directory's lock. Returns true if the
  // node's files were removed, including its identity.
  Result<bool> settle(const raft::Identity& identity, const vfs::OpenParameters& parameters);
  // Called at the start of a node that has no cluster, no data and no network address.
  void allow();
  // Makes the restore of this start provisional, if there was one and `allow` still holds.
  Status mark(const raft::Identity& identity, vfs::DatabaseSet& databases);
  // Called before a database is opened.
  Status make_final();

 private:
  enum class State : uint8_t { kFinal, kAllowed, kMarked };

  Result<bool> discard();
  [[nodiscard]] std::string path_of(const std::string& name) const {
    return paths_.node_directory + "/" + name;
  }

  const vfs::NodePaths& paths_;
  Mutex mutex_;  // is held over disk calls, so that no open overtakes `mark`
  State state_ DQLITE_GUARDED_BY(mutex_) = State::kFinal;
};

}  // namespace dqlite::extension
