// Which databases a node has, by name and by ID, and up to which log entry it has applied drops.
//
// A dropped database leaves no trace of its own, but the log may still hold its entries, and a restart applies them
// again. The newest drop tells them apart: every database that was created before it has a checkpoint record here,
// unless it was dropped. It is stored in `dqlite-node/last-drop` (format 2), with little-endian integers:
//
//   "dqliteD1", u64 index, u64 term, u64 codec::checksum of all before it
//
// Any thread may look databases up. The caller serializes all changes.
#pragma once

#include <map>
#include <set>
#include <string>
#include <vector>

#include "codec/base/mutex.h"
#include "vfs/commit/transaction_stage.h"
#include "vfs/database/database.h"

namespace dqlite::vfs {

class Catalog {
 public:
  Catalog(Files& files, std::string node_directory)
      : files_(files), node_directory_(std::move(node_directory)) {}

  // Reads the newest drop from the disk. Called when the node starts.
  Status load();

  // These two return null if there is no such database.
  [[nodiscard]] SharedDatabase find_name(const std::string& name);
  [[nodiscard]] SharedDatabase find_id(uint64_t id);
  // All databases in the order of their names, and the newest drop, at one moment.
  struct Listing {
    std::vector<SharedDatabase> databases;
    LogPoint last_drop;
  };
  [[nodiscard]] Listing list();
  [[nodiscard]] size_t size();
  // Returns up to `count` databases whose names follow `name`. After the last name it continues with the first.
  [[nodiscard]] std::vector<SharedDatabase> list_after(const std::string& name, size_t count);

  // A database is recent from when it is added or returned by a call above, other than `list`, until `forget_unused`
  // finds that it has no other owner than the catalog. The others are idle, and periodic checks can skip them.
  [[nodiscard]] std::vector<SharedDatabase> recent();
  void forget_unused();

  // Adds a database under its name, and under its ID if it has one. Called again when it has got one.
  void add(const SharedDatabase& database);
  void remove(Database& database);

  // Index 0: no database was ever dropped.
  [[nodiscard]] LogPoint last_drop();
  // True if the database is not here although its CREATE, whose index is `id`, was applied.
  [[nodiscard]] bool was_dropped(uint64_t id);
  // Durable on return. Does nothing unless `drop` is newer than `last_drop`.
  Status store_last_drop(LogPoint drop);

 private:
  [[nodiscard]] std::string path() const { return node_directory_ + "/last-drop"; }
  const SharedDatabase& note_recent(const SharedDatabase& database) DQLITE_REQUIRES(mutex_);

  Files& files_;
  const std::string node_directory_;
  Mutex mutex_;
  std::map<std::string, SharedDatabase> by_name_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, SharedDatabase> by_id_ DQLITE_GUARDED_BY(mutex_);
  std::set<Database*> recent_ DQLITE_GUARDED_BY(mutex_);  // all are in `by_name_`
  LogPoint last_drop_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
