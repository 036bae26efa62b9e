// The directory of a node: its files, and the catalog of the databases in it. It answers questions about them, and has no
// thread. Only the DatabaseSet adds and removes databases.
//
// Any thread.
#pragma once

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/io/node_files.h"
#include "codec/base/threads/mutex.h"
#include "vfs/database/database.h"
#include "vfs/database/transaction_limits.h"
#include "vfs/file/directory_tree.h"
#include "vfs/replica/catalog.h"
#include "vfs/replica/checkpoint_schedule.h"
#include "vfs/replica/staging_area.h"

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

class DatabaseDirectory {
 public:
  DatabaseDirectory(Files& files, NodePaths paths, const LockTimings& timings)
      : files_(files, paths.directory), paths_(std::move(paths)), timings_(timings) {}

  [[nodiscard]] DirectoryTree& files() { return files_; }
  [[nodiscard]] const NodePaths& paths() const { return paths_; }
  [[nodiscard]] Catalog& catalog() { return catalog_; }
  [[nodiscard]] StagingArea& staging() { return staging_; }
  // Mutex that is held while an entry or a snapshot changes the databases.
  [[nodiscard]] Mutex& applying() { return applying_; }

  // --- what every Database refers to ---
  [[nodiscard]] const LockTimings& timings() const { return timings_; }
  [[nodiscard]] Checks& checks() { return checks_; }
  [[nodiscard]] TransactionLimits& limits() { return limits_; }
  [[nodiscard]] const std::shared_ptr<PendingDatabases>& pending() const { return pending_; }

  // --- finding databases ---
  [[nodiscard]] std::vector<SharedDatabase> all() { return catalog_.list().databases; }
  // These two return null if there is no such database.
  [[nodiscard]] SharedDatabase find_id(uint64_t id) { return catalog_.find_id(id); }
  [[nodiscard]] SharedDatabase find_name(const std::string& name) { return catalog_.find_name(name); }
  [[nodiscard]] bool knows(const std::string& name) { return find_name(name) != nullptr; }
  // True if the database is not here and was not dropped, and no other database has its name.
  [[nodiscard]] bool lacks(const CheckpointRecord& record);
  // The databases whose files lag behind the log. A node with few databases returns all, so that each checkpoint
  // also checks that all files are in place.
  [[nodiscard]] std::vector<SharedDatabase> active_databases();

  // --- all databases together ---
  // True if any database here has a record, or a database was dropped: such a node cannot join another cluster.
  [[nodiscard]] bool has_data();
  // True if any database is in a subdirectory.
  [[nodiscard]] bool has_subdirectories();
  // The newest checkpoint of any database, or the newest drop: an entry at or below it could be skipped [A5].
  LogPoint newest_checkpoint();
  [[nodiscard]] PendingFrames pending_frames() { return {pending_->frames(), pending_->bytes()}; }
  [[nodiscard]] std::vector<DatabaseStatus> status();

  // Fails if the paths do not lead to this node any more. They may lead to the files of another one.
  [[nodiscard]] Status check_directory() const;
  // Returns kRefused if the name leads out of the directory, or collides with the files of another database.
  Status check_name(const std::string& name);

 private:
  DirectoryTree files_;
  const NodePaths paths_;
  const LockTimings& timings_;
  const uint64_t directory_inode_ = base::inode_at(paths_.node_directory);
  Checks checks_;
  TransactionLimits limits_;
  const std::shared_ptr<PendingDatabases> pending_ = std::make_shared<PendingDatabases>();
  Catalog catalog_{files_, paths_.node_directory};  // its databases refer to the members above
  StagingArea staging_{files_, paths_.node_directory};
  Mutex applying_;  // taken before the other mutexes of vfs/replica
};

// Returns the error for a name that Catalog::colliding_with has found in the way of `other`.
Status name_collision(const std::string& name, const Database& other);

}  // namespace dqlite::vfs
