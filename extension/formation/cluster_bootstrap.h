// How a new node becomes a member of a cluster: it founds one, adopts an existing file as the first state of
// one [B8], restores one from an archive, or joins one.
//
// A new node does this once. One mutex serialises the decisions. Founding and adopting hold it until they are
// done, disk and network included; a join only registers itself under it, so that nothing is adopted
// meanwhile. Nothing else takes the mutex. Called on application threads.
#pragma once

#include <string>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "extension/formation/founding_gate.h"
#include "extension/formation/founding_restore.h"
#include "raft/node.h"
#include "vfs/replica/database_set.h"

namespace dqlite::extension {

class ClusterBootstrap {
 public:
  // `node`, `databases`, `gate` and `restore` must outlive this object. `listen` is the node's address, or empty.
  ClusterBootstrap(raft::Node& node, vfs::DatabaseSet& databases, FoundingGate& gate,
                   FoundingRestore& restore, std::string listen)
      : node_(node), databases_(databases), gate_(gate), restore_(restore), listen_(std::move(listen)) {}

  // Founds a cluster of one, whose first state is what the databases hold, and returns when this node may
  // write. Ok if it is a member already. kNotLeader: another cluster has a member at this address
  // (raft::Node::check_unclaimed), or the archive has a cluster (FoundingRestore).
  Status found(Deadline deadline);
  // Founds a cluster with the databases from the archive, if this node is new, `restore=` asks for that, and there are
  // any. Like an adoption, a restore that has begun is not limited by `deadline`.
  Status maybe_restore(Deadline deadline);
  // Makes the file of `database`, which has content of its own, the first state of a new cluster. False,
  // and nothing is done, if this node belongs to a cluster or is joining one.
  Result<bool> adopt(vfs::Database& database, Deadline deadline);
  // Joins the cluster of the node at the address that the user typed. If that is a list of all machines, they
  // found a cluster together (raft::Node::join). A new member that knows of no leader waits for one.
  Status join(const std::string& typed, Deadline deadline);
  // Founds a cluster although machines of the address list do not answer, or another cluster has a member at
  // this address; or lets a founder commit without them. Only a user may ask for this.
  Status found_without_missing(Deadline deadline);
  [[nodiscard]] FoundingGate& gate() { return gate_; }
  [[nodiscard]] FoundingRestore& restore() { return restore_; }

 private:
  Status check_unclaimed(bool has_data, Deadline& deadline);
  Status found_by_force(Deadline deadline);
  Status found_now(Deadline deadline);
  Status begin_join(const raft::net::Addresses& addresses);
  Status await_leader(Deadline deadline);

  raft::Node& node_;
  vfs::DatabaseSet& databases_;
  FoundingGate& gate_;
  FoundingRestore& restore_;
  const std::string listen_;
  Mutex mutex_;  // serializes the decisions
  bool empty_founded_ DQLITE_GUARDED_BY(mutex_) =
      false;  // an empty cluster was begun, and may complete after a time-out
  int joining_ DQLITE_GUARDED_BY(mutex_) = 0;  // joins in progress
};

}  // namespace dqlite::extension
