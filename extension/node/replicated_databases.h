// The adapter through which the consensus changes the databases of a node: raft::StateMachine on top of
// vfs::NodeStorage.
//
// It only translates, since both interfaces state the same order of events. Changes of leadership go
// through the FormationDriver. Called by the node's applier, and
// for snapshots by its reader thread. A failure of `apply` stops the node (see raft/state_machine.h).
#pragma once

#include <atomic>
#include <memory>

#include "extension/node/formation/formation_driver.h"
#include "raft/state_machine.h"
#include "vfs/replica/node_storage.h"

namespace dqlite::extension {

class ReservedFiles;

class ReplicatedDatabases : public raft::StateMachine {
 public:
  ReplicatedDatabases(vfs::NodeStorage& storage, FormationDriver& formation,
                      ReservedFiles* reserved_files = nullptr)
      : storage_(storage), formation_(formation), reserved_files_(reserved_files) {}

  // Says that the node is being stopped on purpose, so that the event log does not call that an error.
  void expect_stop() { expects_stop_ = true; }

  // The newest entry that has changed a database since the node started. Any thread.
  [[nodiscard]] raft::Index newest_change() const { return newest_change_.load(std::memory_order_relaxed); }
  // The newest entry that has changed the members since the node started. Any thread.
  [[nodiscard]] raft::Index newest_configuration() const { return newest_configuration_; }

  Status apply(const raft::Entry& entry, std::optional<raft::ProposalId> own) override;
  void leadership_gained(raft::Term term) override { formation_.leadership_gained(term); }
  void leadership_lost() override { formation_.leadership_lost(); }
  void proposal_dropped(raft::ProposalId id, const Status& reason) override;
  void poisoned(const Status& reason) override;
  raft::EntryId durable_point() override;
  void request_checkpoint(raft::Index index) override;
  raft::EntryId newest_held() override;
  raft::Index partly_held() override { return storage_.database_set().withheld().awaited_entry(); }
  Result<std::unique_ptr<raft::SnapshotSource>> open_snapshot(raft::EntryId log_start) override;
  Result<std::unique_ptr<raft::SnapshotSink>> begin_install(raft::EntryId last, uint64_t size_bytes) override;
  void discard_kept_install() override;
  void inquire(Bytes question, std::function<void(Result<Bytes>)> answer) override;

  // Like `open_snapshot`, but the stream has the pages, too. For the archive.
  Result<std::unique_ptr<raft::SnapshotSource>> open_plain_snapshot(raft::EntryId log_start);

 private:
  vfs::NodeStorage& storage_;
  FormationDriver& formation_;
  ReservedFiles* const reserved_files_;
  std::atomic<bool> expects_stop_{false};
  std::atomic<raft::Index> newest_change_{0};
  std::atomic<raft::Index> newest_configuration_{0};
};

}  // namespace dqlite::extension
