// All databases of one node. It opens, creates and removes them, and owns the parts that work on all of them.
//
// The extension calls a set on the node's applier thread; connections find their database here. A set lives
// as long as the process, since it is leaked with its node.
//
// Lock order: see extension/README.md.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "codec/base/node_files.h"
#include "vfs/commit/committer.h"
#include "vfs/commit/replicator.h"
#include "vfs/database/database.h"
#include "vfs/database/transaction_limits.h"
#include "vfs/file/directory_tree.h"
#include "vfs/lock/app_threads.h"
#include "vfs/replica/catalog.h"
#include "vfs/replica/checkpointer.h"
#include "vfs/replica/dropped_copies.h"
#include "vfs/replica/leadership.h"
#include "vfs/replica/log_applier.h"
#include "vfs/replica/node_exports.h"
#include "vfs/replica/node_permissions.h"
#include "vfs/replica/repairer.h"
#include "vfs/replica/responder.h"
#include "vfs/replica/snapshot_fetcher.h"
#include "vfs/replica/staging_area.h"
#include "vfs/replica/stray_files.h"
#include "vfs/replica/verifier.h"
#include "vfs/replica/withheld_databases.h"

namespace dqlite::vfs {

struct NodePaths {
  std::string directory;       // of the databases
  std::string node_directory;  // <directory>/dqlite-node
};

struct DatabaseStatus {
  std::string name;
  uint64_t id = 0;
  uint64_t checkpoint_index = 0;
  uint64_t wal_frames = 0;
  uint64_t wal_bytes = 0;
  uint32_t page_size = 0;
  uint32_t page_count = 0;
  uint64_t checksum = 0;
  uint64_t writers_waiting = 0;
};

enum class Removal : uint8_t {
  kErase,          // a log entry or a snapshot names the database as dropped
  kKeepCopy,       // a log entry does, but the drop was inferred from a deleted file (dropped_copies.h)
  kKeepStaleCopy,  // the same for a snapshot, so this node may lack the last commits
  kMoveAside,      // other members do not have it, and nothing proves that it was dropped
};

class DatabaseSet {
 public:
  // Opens every database, and completes an installation that a crash interrupted. Those whose files are unusable are
  // quarantined, and passed to `recover` before that, which may `reopen` them. Without `recover` the open fails.
  using Recover = std::function<Status(DatabaseSet&, const std::vector<SharedDatabase>& unusable)>;
  static Result<std::unique_ptr<DatabaseSet>> open(Files& files, NodePaths paths, const Recover& recover = {},
                                                   const LockTimings& timings = kLockTimings);

  ~DatabaseSet() { stop_reading(); }
  // Lets other members ask about the copies, and asks them for those that are lost. Called when the consensus is
  // there to stay.
  void begin_reading(Members members = Members::kAlone);
  // Ends the threads that read and repair copies. Called before the consensus is destroyed, which they ask.
  void stop_reading() {
    strays_.stop();
    snapshot_fetcher_.stop();
    repairer_.stop();
    responder_.stop();
    verifier_.stop();
  }
  // Leaves the files to another process: waits for the threads that write them, and unlocks them. Called when
  // the consensus has ended. Connections read on as far as they can.
  void release_files();

  // Connects the consensus. It starts after the set, since it replays into it; connections come after both.
  void attach(Replicator& replicator);
  [[nodiscard]] Replicator& replicator() { return *replicator_; }
  [[nodiscard]] Catalog& catalog() { return catalog_; }
  [[nodiscard]] Committer& committer() { return *committer_; }
  [[nodiscard]] Leadership& leadership() { return leadership_; }
  [[nodiscard]] LogApplier& applier() { return applier_; }
  [[nodiscard]] Checkpointer& checkpointer() { return *checkpointer_; }
  [[nodiscard]] AppThreads& app_threads() { return app_threads_; }
  [[nodiscard]] NodeExports& exports() { return exports_; }
  [[nodiscard]] Verifier& verifier() { return verifier_; }
  [[nodiscard]] Repairer& repairer() { return repairer_; }
  [[nodiscard]] Responder& responder() { return responder_; }
  [[nodiscard]] SnapshotFetcher& snapshot_fetcher() { return snapshot_fetcher_; }
  [[nodiscard]] StagingArea& staging() { return staging_; }
  [[nodiscard]] NodePermissions& permissions() { return permissions_; }
  [[nodiscard]] CopyModes& copy_modes() { return copy_modes_; }
  [[nodiscard]] DroppedCopies& dropped_copies() { return dropped_copies_; }
  [[nodiscard]] StrayFiles& strays() { return strays_; }
  [[nodiscard]] WithheldDatabases& withheld() { return withheld_; }
  [[nodiscard]] const NodePaths& paths() const { return paths_; }
  [[nodiscard]] const LockTimings& timings() const { return timings_; }
  [[nodiscard]] Checks& checks() { return checks_; }
  [[nodiscard]] Files& files() { return files_; }
  [[nodiscard]] TransactionLimits& limits() { return limits_; }

  // --- connections ---
  // Returns the database of that name. An unknown one is opened as a file without a record: kNotFound if the
  // file is missing and not to be created, kRefused if it is no file that a node could replicate. Content of
  // that file is not shown until it is adopted (vfs/sqlite/adopter.h).
  Result<SharedDatabase> open_database(const std::string& name, bool create);
  // Inspects the file of a database again, and carries out the FileAction unless that is kDrop or kTakeOver. On success
  // a new object has replaced `unusable`, and the result is a warning, or empty.
  Result<std::string> reopen(Database& unusable, Members members);
  [[nodiscard]] FileAction action_for(Database& database, Members members) const {
    return decide(database.versions().file().locate(), members, on_delete_);
  }
  [[nodiscard]] OnDelete on_delete() const { return on_delete_; }
  void set_on_delete(OnDelete on_delete) { on_delete_ = on_delete; }
  // Returns kRefused if the name leads out of the directory, or collides with the files of another database.
  Status check_name(const std::string& name);
  // Called on the leader before it proposes to create a database.
  Status prepare_creation(const std::string& name, Deadline deadline);
  // Returns the database of that name with a file of the node's own. Any other file is moved away (StrayFiles).
  Result<SharedDatabase> claim_name(const std::string& name);
  // Returns the database of that name. Unless it has a record, it has no file, and leaves the one at its path alone.
  SharedDatabase without_foreign_file(const std::string& name);
  // Lets `open_database` find an empty database of that name without creating its file, if there is none. The
  // file is created by the first write, or by an open with `create`.
  void allow_without_file(const std::string& name);
  [[nodiscard]] bool knows(const std::string& name) { return find_name(name) != nullptr; }
  // Drops a database that the cluster has not created, on this node alone. kBusy: it has been created meanwhile.
  Status drop_unwritten(Database& database);
  // Makes the file of `name`, which has content and no record, a part of the first state of a new cluster. It becomes
  // entry (id, 1), which is in no log, so that every new member gets a snapshot [B8].
  Status adopt(const std::string& name, uint64_t id = 1);
  // True if any database here has a record, or a database was dropped: such a node cannot join another cluster.
  [[nodiscard]] bool has_data();
  // True if any database is in a subdirectory.
  [[nodiscard]] bool has_subdirectories();

  // --- the applier thread, in log order ---
  void leadership_gained(uint64_t term);
  void leadership_lost() { leadership_.lose(); }
  void proposal_dropped(uint64_t id, const Status& reason) { committer_->drop(id, reason); }
  void failed(const Status& reason);

  // Has the database fetched if it is quarantined. Any thread.
  void request_copy(Database& database);
  // Stops serving a copy that differs from the cluster's, and has it fetched again. Any thread.
  void quarantine(Database& database, const Status& reason);

  // --- any thread ---
  // Asks for a checkpoint of the whole cluster, and waits until this node has carried it out. With `busy_handler` it
  // waits in the busy handler; once that has given up, it does not wait for readers any more.
  Result<CheckpointReport> checkpoint_cluster(Deadline deadline, const AppBusyHandler& busy_handler = {});
  // Moves what this node has applied and holds durably into its own files, without asking the cluster: for an
  // orderly end, after which stock SQLite finds it there. A database file that has lost its name does not
  // keep the others from that; the failure is returned.
  Status checkpoint_locally(Deadline deadline);
  // Returns kBusy while this node joins a cluster and has not applied its own join yet.
  [[nodiscard]] Status has_state();
  // Also returns kBusy while this database is withheld.
  [[nodiscard]] Status has_state(Database& database);
  // Disk space that the next checkpoint may take at most, for its journal and the growth of the files.
  // Includes transactions that are on their way here: when they are published, the log may have taken the
  // space.
  [[nodiscard]] uint64_t checkpoint_space();
  // Returns how far a checkpoint may go: entries up to here are published, and durable on this node.
  uint64_t checkpoint_bound();
  // The newest entry whose effects on every database are in the files.
  LogPoint durable_point();
  // The newest checkpoint of any database, or the newest drop: an entry at or below it could be skipped [A5].
  LogPoint newest_checkpoint();
  [[nodiscard]] std::vector<DatabaseStatus> status();
  [[nodiscard]] std::vector<SharedDatabase> databases() { return catalog_.list().databases; }
  // These two return null if there is no such database.
  [[nodiscard]] SharedDatabase find_id(uint64_t id) { return catalog_.find_id(id); }
  [[nodiscard]] SharedDatabase find_name(const std::string& name) { return catalog_.find_name(name); }
  // The databases whose files lag behind the log. A node with few databases returns all, so that each checkpoint
  // also checks that all files are in place.
  [[nodiscard]] std::vector<SharedDatabase> active_databases();
  [[nodiscard]] PendingFrames pending_frames() { return {pending_->frames(), pending_->bytes()}; }

  // Moves the applied commits of a database to its file. Best effort.
  static void flush(Database& database);
  // Fails if the paths do not lead to this node any more. They may lead to the files of another one.
  [[nodiscard]] Status check_directory() const;
  // True if the database is not here and was not dropped, and no other database has its name.
  [[nodiscard]] bool lacks(const CheckpointRecord& record);

  // --- with LogApplier::applying held ---
  // Gives a database its file and its first record, as of the entry `content`.
  Status create(uint64_t id, const codec::CreateDatabase& command, LogPoint content);
  // Lists a database whose files could not be created. The repairer tries again.
  Status add_unusable(const CheckpointRecord& listed, const Status& cause);
  // Lists a database of the cluster of which this node has no record, and has it fetched.
  Status add_missing(const CheckpointRecord& listed, const std::string& reason);
  // Called when entries of the database up to `index` may exist that this node will never get. Unless its file has
  // them, the copy is outdated: it is kept, but not served before another member has confirmed or replaced it.
  Status require_entries(Database& database, uint64_t index);
  // Runs `replace`, which moves the database to the cluster's copy.
  Status install_copy(Database& database, const CheckpointRecord& copy,
                      const std::function<Status()>& replace);
  Status remove(Database& database, Removal removal);

 private:
  DatabaseSet(Files& files, NodePaths paths, const LockTimings& timings)
      : files_(files, paths.directory), paths_(std::move(paths)), timings_(timings) {}

  Result<SharedDatabase> claim_for_commit(const std::string& name);
  Result<SharedDatabase> move_file_away(const std::string& name);
  Result<std::unique_ptr<DatabaseFile>> inspect(const CheckpointRecord& listed);
  Status load(const CheckpointRecord& listed);
  SharedDatabase add_inspected(std::unique_ptr<DatabaseFile> file, std::string quarantine_reason = "");
  void watch(Database& database);
  SharedDatabase add(const std::string& name, std::unique_ptr<DatabaseFile> file,
                     const std::string& quarantine_reason = "");

  DirectoryTree files_;
  const NodePaths paths_;
  const LockTimings& timings_;
  const uint64_t directory_inode_ = base::inode_at(paths_.node_directory);
  Checks checks_;
  NodePermissions permissions_{paths_.directory, paths_.node_directory};
  CopyModes copy_modes_{files_, paths_.directory};
  TransactionLimits limits_;
  const std::shared_ptr<PendingDatabases> pending_ = std::make_shared<PendingDatabases>();
  Catalog catalog_{files_, paths_.node_directory};
  DroppedCopies dropped_copies_{files_, paths_.node_directory, catalog_};
  StrayFiles strays_{files_, paths_.directory, paths_.node_directory, catalog_};
  StagingArea staging_{files_, paths_.node_directory};
  WithheldDatabases withheld_;
  std::atomic<OnDelete> on_delete_{OnDelete::kRestore};
  Leadership leadership_{catalog_, timings_};
  Replicator* replicator_ = nullptr;
  AppThreads app_threads_;
  std::unique_ptr<Committer> committer_;
  std::unique_ptr<Checkpointer> checkpointer_;
  LogApplier applier_{*this};
  NodeExports exports_{*this};
  Mutex opening_;  // held while a database enters or leaves the catalog
  // Last members: their threads use the others, and the later ones use the repairer.
  Repairer repairer_{*this};
  Verifier verifier_{*this};
  Responder responder_{*this};
  SnapshotFetcher snapshot_fetcher_{*this};
};

}  // namespace dqlite::vfs
