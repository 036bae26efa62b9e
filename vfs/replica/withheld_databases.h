// Keeps readers from a database whose file has a transaction that the other databases may still lack [C5].
//
// Each database is checkpointed and transferred by itself, so its file can be ahead of the applied Raft log:
//
//   - at a start, until the replay ends, or until a leader has sent the entries that a damaged log has lost
//   - during and after the installation of a snapshot, or of a copy that was fetched for a repair
//
// Such a database is withheld until the log is applied that far. Checkpoints and transfers continue, and the other
// databases are served. Any thread. The mutex is taken before that of a database.
#pragma once

#include <set>
#include <utility>
#include <vector>

#include "vfs/database/database.h"

namespace dqlite::vfs {

class WithheldDatabases {
 public:
  // Called at a start, with all databases.
  void withhold_newer_files(const std::vector<SharedDatabase>& databases);
  // Withholds a database until `entry` is applied, and replaces an earlier call for it.
  void withhold(Database& database, uint64_t entry);
  void applied(uint64_t index);
  // Called on a new leader, which has applied all that the cluster has.
  void release_all();

  // Returns the newest entry that any database awaits, or 0.
  [[nodiscard]] uint64_t awaited_entry();
  // Waits while the database is withheld, and returns Database::readability.
  Status wait_readable(Database& database, Clock::duration timeout);

 private:
  void release_up_to(uint64_t index) DQLITE_REQUIRES(mutex_);

  Mutex mutex_;
  Condition released_;
  uint64_t applied_ DQLITE_GUARDED_BY(mutex_) = 0;
  std::set<std::pair<uint64_t, SharedDatabase>> by_entry_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
