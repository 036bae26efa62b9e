// Opens the databases of a running node, for its own process and for guests.
//
// An open completes the plan of the start (start_plan.h): it waits for a restore, joins the cluster that its URI names, and
// adopts an existing file [B8]. It also drops a database whose file was deleted, with on_delete=drop. Any thread.
#pragma once

#include <atomic>
#include <memory>
#include <string>

#include "codec/base/mutex.h"
#include "extension/formation/cluster_bootstrap.h"
#include "extension/node/deleted_files.h"
#include "extension/node/waiting_opens.h"
#include "extension/start/start_plan.h"
#include "vfs/sqlite/adopter.h"

namespace dqlite::extension {

class LocalNode;

class DatabaseOpener {
 public:
  // `node` owns this object, and its consensus is running. `adoption_refusal`: see OpenedDatabases.
  // `expects_join` is true if an open with join= has started the node, and will call `end_first_open`.
  DatabaseOpener(LocalNode& node, const StartPlan& plan, std::string adoption_refusal, bool expects_join);

  // A join that outlasts the node's time-out continues in the background.
  Status open(const vfs::OpenRequest& request, bool create);
  // Waits until the open that has started the node has begun its join, or has failed. Until then the node is new: it
  // would show empty databases, and create a cluster without asking the machines in join=.
  Status await_expected_join(int timeout_ms);
  void end_first_open() { expects_join_ = false; }
  // Returns why statements on a database that has just been opened will find it locked, or an empty text.
  [[nodiscard]] std::string warning_about(const std::string& name);
  // Lets the next start undo the restore of this one, unless a database is opened: see provisional_restore.h.
  Status mark_restore_provisional();
  [[nodiscard]] vfs::Adopter& adopter() { return adopter_; }

  // Called while the consensus still runs.
  void drop_deleted_at_exit(Deadline deadline);
  // Waits for the thread that watches for deleted files.
  void stop();

 private:
  enum class Restore : uint8_t { kFinal, kUnmarked, kProvisional };

  Status maybe_restore(const vfs::OpenRequest& request);
  Status check_empty_start(const vfs::OpenRequest& request);
  Status make_restore_final();
  // Deals with a file that was deleted, or that was unusable at the start, before its database is opened.
  Status prepare_file(const std::string& name);
  Status await_record(const std::string& name);
  Status database_opened(vfs::Database& database, const vfs::OpenParameters& parameters);
  // Joins the cluster of `join`, or tells a member where to find the others.
  // Without `warns`, the caller reports a join that has not finished.
  Status find_cluster(const vfs::OpenParameters& parameters, bool warns = true);
  void report_other_cluster();

  LocalNode& node_;
  vfs::DatabaseSet& databases_;
  raft::Node& consensus_;
  ClusterBootstrap& bootstrap_;
  const std::string adoption_refusal_;
  const bool has_created_node_;
  std::atomic<bool> expects_join_;
  std::atomic<bool> has_reported_other_cluster_{false};
  Mutex mutex_;  // is held over disk calls, so that no open overtakes the marking
  Restore restore_ DQLITE_GUARDED_BY(mutex_);
  vfs::Adopter adopter_;
  WaitingOpens waiting_opens_;
  std::unique_ptr<DeletedFiles> deleted_files_;  // null without on_delete=drop
};

}  // namespace dqlite::extension
