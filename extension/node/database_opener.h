// Opens the databases of a running node, for its own process and for guests.
//
// As far as Formation admits it, an open waits for a restore, joins the cluster that its URI names, and
// adopts an existing file [B8]. It also drops a database whose file was deleted, with on_delete=drop. Any thread.
#pragma once

#include <memory>
#include <string>

#include "codec/base/threads/mutex.h"
#include "extension/node/deleted_files.h"
#include "extension/node/formation/formation_driver.h"
#include "extension/node/start/node_settings.h"
#include "vfs/sharing/lease_server.h"
#include "vfs/sqlite/adopter.h"

namespace dqlite::extension {

class LocalNode;

class DatabaseOpener {
 public:
  // The open of a file that is older than its cluster has no timeout, because some programs take any error for corruption, and
  // replace the file. The host returns this code with the cause after a short wait, and the opening process repeats the open.
  // No other failure of an open has this code. Guests of other versions rely on it.
  static constexpr Code kWaits = Code::kNotCommitted;

  // `node` owns this object, and its consensus is running. `adoption_refusal`: see OpenedDatabases.
  DatabaseOpener(LocalNode& node, const StartPlan& plan, std::string adoption_refusal,
                 std::function<bool()> has_guests);

  // Checks that the URI of a further open, in this process or in a guest, fits the running node. A value that has no
  // effect becomes a warning. `guest` is unset for this process.
  Status check_parameters(const vfs::OpenParameters& parameters,
                          const std::optional<vfs::GuestPresence>& guest = {});
  // A join that outlasts the timeout continues in the background.
  Status open(const vfs::OpenRequest& request, bool create);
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

  [[nodiscard]] Status check_address_and_key(const vfs::OpenParameters& parameters, bool is_guest) const;
  [[nodiscard]] Deadline deadline_for(const vfs::OpenParameters& parameters) const;
  Status prepare_and_open(const vfs::OpenRequest& request, bool create);
  Status confirm_missing_name(const vfs::OpenRequest& request, int timeout_ms);
  Status prepare_new_node(const vfs::OpenRequest& request);
  Status adopt(const vfs::OpenRequest& request, int timeout_ms);
  Status await_other_files(const vfs::OpenRequest& request, Deadline deadline);
  Status make_restore_final();
  // Deals with a file that was deleted, or that was unusable at the start, before its database is opened.
  Status prepare_file(const std::string& name, Deadline deadline);
  Status drop_deleted(vfs::Database& database, Deadline deadline);
  Status await_record(const std::string& name, Deadline end);
  Status database_opened(vfs::Database& database, const vfs::OpenParameters& parameters);
  // Joins the cluster of `join`, or tells a member where to find the others.
  // Without `warns`, the caller reports a join that has not finished.
  Status find_cluster(const vfs::OpenParameters& parameters, bool warns = true);
  void report_other_cluster();

  LocalNode& node_;
  const NodeSettings& settings_;
  vfs::DatabaseDirectory& databases_;
  vfs::DatabaseSet& set_;
  vfs::Repairer& repairer_;
  raft::Node& consensus_;
  FormationDriver& formation_;
  const std::string adoption_refusal_;
  const std::function<bool()> has_guests_;
  const bool has_created_node_;
  Mutex mutex_;  // is held over disk calls, so that no open overtakes the marking
  Restore restore_ DQLITE_GUARDED_BY(mutex_);
  bool has_reported_other_cluster_ DQLITE_GUARDED_BY(mutex_) = false;
  vfs::Adopter adopter_;
  std::unique_ptr<DeletedFiles> deleted_files_;  // null without on_delete=drop
};

}  // namespace dqlite::extension
