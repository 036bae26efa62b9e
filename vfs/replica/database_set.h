// Opens, creates, quarantines and removes the databases of one node, and keeps their files apart from all others.
//
// Entries and snapshots change the set on the node's applier thread; connections open their database on their own thread.
// Code that only looks databases up needs no more than the DatabaseDirectory.
//
// Lock order: see extension/README.md.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "vfs/replica/database_directory.h"
#include "vfs/replica/dropped_copies.h"
#include "vfs/replica/node_permissions.h"
#include "vfs/replica/replication.h"
#include "vfs/replica/stray_files.h"
#include "vfs/replica/withheld_databases.h"

namespace dqlite::vfs {

enum class Removal : uint8_t {
  kErase,          // a log entry or a snapshot names the database as dropped
  kKeepCopy,       // a log entry does, but the drop was inferred from a deleted file (dropped_copies.h)
  kKeepStaleCopy,  // the same for a snapshot, so this node may lack the last commits
  kMoveAside,      // other members do not have it, and nothing proves that it was dropped
};

class DatabaseSet {
 public:
  // How the set reaches the threads that checkpoint and repair. Both are called on any thread, and must not wait.
  struct Hooks {
    std::function<void(Database&)> watch;                        // for each new object, before it is listed
    std::function<void(Database&, const Status& reason)> fetch;  // for a quarantined database
  };

  DatabaseSet(DatabaseDirectory& databases, Replication& replication, Hooks hooks)
      : databases_(databases), replication_(replication), hooks_(std::move(hooks)) {}

  // Opens a database that Catalog::load has returned, and quarantines it if its files are unusable. Called at a start.
  Status load(const CheckpointRecord& listed);

  [[nodiscard]] DatabaseDirectory& directory() { return databases_; }
  [[nodiscard]] NodePermissions& permissions() { return permissions_; }
  [[nodiscard]] CopyModes& copy_modes() { return copy_modes_; }
  [[nodiscard]] DroppedCopies& dropped_copies() { return dropped_copies_; }
  [[nodiscard]] StrayFiles& strays() { return strays_; }
  [[nodiscard]] WithheldDatabases& withheld() { return withheld_; }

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
  // Called on the leader before it proposes to create a database.
  Status prepare_creation(const std::string& name, Deadline deadline);
  // Returns the database of that name with a file of the node's own. Any other file is moved away (StrayFiles).
  Result<SharedDatabase> claim_name(const std::string& name);
  // Returns the database of that name. Unless it has a record, it has no file, and leaves the one at its path alone.
  SharedDatabase without_foreign_file(const std::string& name);
  // Lets `open_database` find an empty database of that name without creating its file, if there is none. The
  // file is created by the first write, or by an open with `create`.
  void allow_without_file(const std::string& name);
  // Drops a database that the cluster has not created, on this node alone. kBusy: it has been created meanwhile.
  Status drop_unwritten(Database& database);
  // Makes the file of `name`, which has content and no record, a part of the first state of a new cluster. It becomes
  // entry (id, 1), which is in no log, so that every new member gets a snapshot [B8].
  Status adopt(const std::string& name, uint64_t id = 1);

  // --- any thread ---
  // Has the database fetched if it is quarantined.
  void request_copy(Database& database);
  // Stops serving a copy that differs from the cluster's, and has it fetched again.
  void quarantine(Database& database, const Status& reason);
  // Moves the applied commits of a database to its file. Best effort.
  static void flush(Database& database);

  // --- with DatabaseDirectory::applying held ---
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
  Result<SharedDatabase> claim(const std::string& name) DQLITE_REQUIRES(claiming_);
  Result<SharedDatabase> claim_for_commit(const std::string& name) DQLITE_REQUIRES(claiming_);
  Result<SharedDatabase> move_file_away(const std::string& name) DQLITE_REQUIRES(claiming_);
  SharedDatabase close_unrecorded(const std::string& name) DQLITE_REQUIRES(claiming_);
  Result<std::unique_ptr<DatabaseFile>> inspect(const CheckpointRecord& listed);
  SharedDatabase add_inspected(std::unique_ptr<DatabaseFile> file, std::string quarantine_reason = "");
  void watch(Database& database);
  SharedDatabase add(const std::string& name, std::unique_ptr<DatabaseFile> file,
                     const std::string& quarantine_reason = "");

  DatabaseDirectory& databases_;
  Replication& replication_;
  const Hooks hooks_;
  DirectoryTree& files_ = databases_.files();
  const NodePaths& paths_ = databases_.paths();
  Catalog& catalog_ = databases_.catalog();
  NodePermissions permissions_{paths_.directory, paths_.node_directory};
  CopyModes copy_modes_{files_, paths_.directory};
  DroppedCopies dropped_copies_{files_, paths_.node_directory, catalog_};
  StrayFiles strays_{files_, paths_.directory, paths_.node_directory, catalog_};
  WithheldDatabases withheld_;
  std::atomic<OnDelete> on_delete_{OnDelete::kRestore};
  // Held while a name is claimed, and by `create` until the record exists. Otherwise another thread could close the node's new
  // file in between, or take it for a foreign one, and it would be moved aside. Taken before `opening_`.
  Mutex claiming_;
  Mutex opening_;  // held while a database enters or leaves the catalog
};

}  // namespace dqlite::vfs
