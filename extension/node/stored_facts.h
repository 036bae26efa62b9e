// What a node learns while it runs, and keeps for later starts: its descent, and some of its remembered parameters.
//
// Any thread. Only the `save_` methods wait for the disk. The periodic ones store nothing if the node's directory was removed, and
// their next call retries after a failure.
#pragma once

#include <atomic>
#include <optional>

#include "extension/node/node_location.h"
#include "extension/node/start/descent_file.h"
#include "extension/node/start/remembered_parameters.h"
#include "extension/node/stored_lock_history.h"
#include "raft/node.h"

namespace dqlite::extension {

class StoredFacts {
 public:
  explicit StoredFacts(const NodeLocation& location) : location_(location) {}

  // Called at the start. If archive= is given, even as `off`, the archiving member is forgotten.
  Status load(RememberedParameters& remembered, bool is_archive_given);
  // All changes of the remembered parameters of a running node must use this writer, which orders them.
  [[nodiscard]] ParameterWriter& writer() { return writer_; }
  [[nodiscard]] DescentFile& descent() { return descent_; }

  [[nodiscard]] StoredLockHistory& lock_history() { return lock_history_; }
  void save_lock_history();

  // Returns, on a node without an archive, the ID of another member that has one, or 0. The member may have been removed since.
  // A member tells that only in its hello, so a restarted node would otherwise not know that archiving has stopped with it.
  [[nodiscard]] raft::NodeId archiving_member() const { return archiving_member_; }
  // Called only on a node without an archive.
  void save_archiving_member(raft::Node& consensus);

  // True if this machine had a database of its own when it became a member. Unset if it has founded the cluster without a
  // list of machines, or became a member before 0.25.
  [[nodiscard]] std::optional<bool> has_brought_data() const { return has_brought_data_.load(); }
  void save_brought_data(bool has_data);

 private:
  const NodeLocation& location_;
  ParameterWriter writer_{location_.node_directory()};
  DescentFile descent_{location_.node_directory()};
  StoredLockHistory lock_history_;
  std::atomic<raft::NodeId> archiving_member_{0};
  std::atomic<std::optional<bool>> has_brought_data_{std::optional<bool>()};
};

}  // namespace dqlite::extension
