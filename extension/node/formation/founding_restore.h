// Lists the archive and downloads the first state of a new cluster, as start_plan.h decides. Formation says when.
//
// One thread at a time, except for `request_of`, `store_duty` and `cancel`. Calls block on the disk and on the store.
#pragma once

#include <atomic>
#include <functional>
#include <string>

#include "extension/node/formation/formation_events.h"
#include "extension/node/start/descent_file.h"
#include "extension/node/start/node_start.h"
#include "extension/node/start/restored_files.h"
#include "vfs/replica/node_storage.h"

namespace dqlite::extension {

class FoundingRestore {
 public:
  using Report = std::function<void(std::string progress)>;

  // `archive` is the node's value of `archive=`, or empty. The references must outlive this object.
  FoundingRestore(vfs::NodeStorage& storage, DescentFile& descent, std::string archive)
      : paths_(storage.databases().paths()),
        archive_(std::move(archive)),
        descent_(descent),
        files_(storage.database_set(), storage.applier(), storage.repairer()) {}

  // Continues what an earlier start has begun, and returns formation::Start::downloaded. Called before the consensus is opened.
  Result<raft::Index> begin(const PreparedStart& start);
  [[nodiscard]] Result<RestoreRequest> request_of(const vfs::OpenParameters& parameters) const;
  Status store_duty(const RestoreRequest& wanted);
  // Unless `name` is empty, it replaces the database of the start's caller.
  formation::ArchiveAnswered attempt(const RestoreRequest& wanted, bool was_interrupted,
                                     const std::string& name, const Report& report);
  void cancel() { is_cancelled_ = true; }

  // See raft::FirstState.
  [[nodiscard]] uint32_t feature_level() const { return files_.feature_level(); }
  Status prepare(const raft::ClusterId& cluster);
  Status install() { return files_.install(); }

 private:
  [[nodiscard]] StartFacts new_node_facts(StartCaller::Kind kind) const;
  Result<raft::Index> list_and_download(StartFacts& facts, const RestoreRequest& wanted,
                                        const Report& report);
  Result<StartPlan> plan_founding(StartFacts& facts, const RestoreRequest& wanted);
  Result<raft::Index> download(const RestoreRequest& wanted, const Report& report);
  void show_notice(const std::string& notice);

  const vfs::NodePaths& paths_;
  const std::string archive_;
  DescentFile& descent_;
  RestoredFiles files_;
  StartCaller caller_;  // constant after `begin`
  std::string notice_;
  std::atomic<bool> is_cancelled_{false};
};

}  // namespace dqlite::extension
