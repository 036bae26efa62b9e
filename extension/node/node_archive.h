// The archive of a node: its archiver, and the node as that sees it.
#pragma once

#include <atomic>
#include <optional>
#include <string>

#include "extension/archive/archiver.h"
#include "extension/node/replicated_databases.h"
#include "extension/node/start/descent_file.h"
#include "extension/node/start/remembered_parameters.h"
#include "raft/node.h"

namespace dqlite::extension {

// Notes the location, and whether `key` and `keep` came from variables. Their values are not stored, so a later host must be
// given them again. Otherwise it would write clear text, or delete history that is to be kept.
void remember_archive(const std::string& location, RememberedParameters& remembered);

class NodeArchive final : private archive::LogSource {
 public:
  // All references but the first, and the node of `begin`, must outlive this object.
  NodeArchive(const RememberedParameters& remembered, vfs::DatabaseDirectory& databases,
              vfs::Leadership& leadership, vfs::LogApplier& applier, ReplicatedDatabases& state_machine,
              DescentFile& descent);

  void begin(raft::Node& node);
  [[nodiscard]] archive::Archiver& archiver() { return archiver_; }
  // For raft::NodeOptions. It may be called before `begin`.
  raft::LogHold hold();
  // Returns LogFacts::members_changed_at.
  [[nodiscard]] raft::Index members_changed_at(const raft::NodeStatus& status) const;
  // True if the leader of this follower is known to have an archive, and all entries that the archive lacks.
  bool can_leave_to_leader(const raft::NodeStatus& status);

 private:
  raft::Index newest_change() override {
    return std::max(state_machine_.newest_change(), stored_change_.load());
  }
  Status wait_applied(raft::Index index, Deadline deadline) override;
  archive::LogFacts facts() override;
  Result<std::vector<raft::Entry>> read(raft::Index from, size_t max_bytes) override;
  void hold_moved() override { node_->durable_point_moved(); }
  Result<std::unique_ptr<raft::SnapshotSource>> open_base() override;
  bool lacks_database(uint64_t id) override;
  Result<raft::EntryId> append_choice_mark() override;
  Status end_duty() override { return descent_.end_duty(); }
  uint64_t database_bytes();

  vfs::DatabaseDirectory& databases_;
  vfs::Leadership& leadership_;
  vfs::LogApplier& applier_;
  ReplicatedDatabases& state_machine_;
  DescentFile& descent_;
  raft::Node* node_ = nullptr;
  // The newest change in the files, which the node may not have applied: it was there at the start, or in a snapshot.
  std::atomic<raft::Index> stored_change_{0};
  std::optional<raft::Index> log_start_;  // when that was read; the archiver's thread
  archive::Archiver archiver_;            // last: its thread uses the rest
};

}  // namespace dqlite::extension
