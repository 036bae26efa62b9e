// Which databases the cluster has, as far as this node has applied its log, and their objects by name and by ID.
//
// The list changes by log entries and snapshots, and is stored (see CatalogFile). So a node can tell that it
// lacks the files of a database. It also compares the list with those of other members (vfs/replica/catalog_check.h).
//
// The log may still hold entries of a dropped database, and a restart applies them again. They are skipped if the
// database is not listed, and older than the newest drop. Only the ID of the database itself justifies a deletion.
//
// Any thread may look databases up. The caller serializes all changes.
#pragma once

#include <deque>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "vfs/commit/transaction_stage.h"
#include "vfs/database/database.h"
#include "vfs/os/files.h"

namespace dqlite::vfs {

// The catalog on disk. It repeats what the checkpoint records and `last-drop` say, so that the loss of any one of these
// files is noticed. Versions before 0.8.0 ignore `catalog`, which is out of date after they have run.
//
// Both files are in `dqlite-node`, and their integers are little-endian:
//
//   last-drop   "dqliteD1", u64 index, u64 term, u64 codec::checksum of all before it
//   catalog     "dqliteC1", then changes, of which the last one for an ID counts. Each is a blob and its u64 checksum:
//               u8 kind, u64 database ID, text name, u32 page size, u64 index and u64 term of the newest drop
//
// Example: the change that lists database 7, "a", begins
//   22 00 00 00 | 01 | 07 00 00 00 00 00 00 00 | 01 00 00 00 61 | 00 10 00 00
//
// One thread at a time. Calls block on the disk, and what they write is durable on return.
struct CatalogChange {
  enum class Kind : uint8_t {
    kListed = 1,
    kOutdated = 2,  // it is listed, and this node's copy may lack entries that are not in its Raft log
    kDrop = 3,
    kForgotten = 4,  // it is not listed, although no drop of it is known
  };

  Kind kind = Kind::kForgotten;
  uint64_t database = 0;
  std::string name{};
  uint32_t page_size = 0;
  LogPoint last_drop{};
  static void fields(auto& m, auto& each) { each(m.kind, m.database, m.name, m.page_size, m.last_drop); }
};

class CatalogFile {
 public:
  CatalogFile(Files& files, std::string node_directory)
      : files_(files), node_directory_(std::move(node_directory)) {}

  // These two return what is readable, which is nothing for a missing or corrupt file. kFull: no descriptor is free.
  Result<std::vector<CatalogChange>> read();
  Result<LogPoint> read_last_drop();

  // Fails if the file is not as the last call left it. It must be rewritten then.
  Status append(const CatalogChange& change);
  Status rewrite(const std::vector<CatalogChange>& changes);
  Status write_last_drop(LogPoint drop);
  // The number of changes in the file, or 0 if it must be rewritten.
  [[nodiscard]] size_t change_count() const { return change_count_; }

 private:
  Result<Bytes> read_file(const char* name);
  Status replace_file(const char* name, ByteView bytes);

  Files& files_;
  const std::string node_directory_;
  size_t change_count_ = 0;
  uint64_t size_bytes_ = 0;
};

// For a `stub_record` whose page size is unknown. The copy brings its own.
constexpr uint32_t kAnyPageSize = 4096;

// Returns the record of a database of which a node has nothing. Its index is below the CREATE, so that every copy counts
// as newer, also that of an adopted file, which is as old as its CREATE.
inline CheckpointRecord stub_record(uint64_t id, const std::string& name, uint32_t page_size) {
  return {.database = id, .name = name, .page_size = page_size, .index = id - 1};
}

class Catalog {
 public:
  Catalog(Files& files, std::string node_directory)
      : files_(files), node_directory_(std::move(node_directory)) {}

  // Returns a `stub_record` for each database that is listed or has files in the node's directory, ascending. Some may
  // have no name. The caller opens and adds them, and then calls `save`.
  Result<std::vector<CheckpointRecord>> load();
  // Makes all changes durable. Most callers can ignore a failure, because the checkpoint records have the same facts.
  Status save();

  // These two return null if there is no such database.
  [[nodiscard]] SharedDatabase find_name(const std::string& name);
  [[nodiscard]] SharedDatabase find_id(uint64_t id);
  // All databases in the order of their names, and the newest drop, at one moment.
  struct Listing {
    std::vector<SharedDatabase> databases;
    LogPoint last_drop;
    std::vector<uint64_t> dropped{};  // the newest IDs, oldest first; only from `list_with_drops`
  };
  [[nodiscard]] Listing list();
  [[nodiscard]] Listing list_with_drops();
  // Returns the databases whose Database::last_index is above `index`, in the order of their names. They do not become recent.
  [[nodiscard]] std::vector<SharedDatabase> changed_after(uint64_t index);
  [[nodiscard]] size_t size();
  // Returns the databases whose files, side files included, need a name that `name` needs for a directory, or the reverse.
  [[nodiscard]] std::vector<SharedDatabase> colliding_with(const std::string& name);
  // Returns up to `count` databases whose names follow `name`. After the last name it continues with the first.
  [[nodiscard]] std::vector<SharedDatabase> list_after(const std::string& name, size_t count);

  // A database is recent from when it is added or returned by a call above, other than `list`, until `forget_unused`
  // finds that it has no other owner than the catalog. The others are idle, and periodic checks can skip them.
  [[nodiscard]] std::vector<SharedDatabase> recent();
  void forget_unused();

  // Adds a database under its name, and under its ID if it has one. Called again when it has got one.
  void add(const SharedDatabase& database);
  // Removes a database. `is_dropped`: its own drop is known.
  void remove(Database& database, bool is_dropped);
  // Notes the drop of a database that is not here.
  void note_drop(uint64_t id);

  // True if this node's copy may lack entries that are not in its Raft log.
  [[nodiscard]] bool is_outdated(uint64_t id);
  void set_outdated(Database& database, bool is_outdated);

  // An unnamed database has files or log entries here, and is not listed.
  [[nodiscard]] std::vector<uint64_t> unnamed();
  // Returns the newest skipped entry of such a database, or 0. Returns nothing for any other ID.
  [[nodiscard]] std::optional<uint64_t> skipped_of_unnamed(uint64_t id);
  // Returns true the first time for an ID.
  bool note_unnamed(uint64_t id, uint64_t skipped_entry);
  void forget_unnamed(uint64_t id);
  // Fails while there is an unnamed database, because any unknown name may be its name.
  [[nodiscard]] Status check_complete();

  // Index 0: no database was ever dropped.
  [[nodiscard]] LogPoint last_drop();
  // True if the drop of this very database is known.
  [[nodiscard]] bool has_drop_of(uint64_t id);
  // True if the database is not listed, and was created before the newest drop.
  [[nodiscard]] bool was_dropped(uint64_t id);
  // Durable on return. Does nothing unless `drop` is newer than `last_drop`.
  Status store_last_drop(LogPoint drop);

 private:
  // Returns true if anything has changed.
  bool apply(const CatalogChange& change) DQLITE_REQUIRES(mutex_);
  void change(CatalogChange change) DQLITE_REQUIRES(mutex_);
  Listing listing() DQLITE_REQUIRES(mutex_);
  std::vector<CatalogChange> all_changes();
  const SharedDatabase& note_recent(const SharedDatabase& database) DQLITE_REQUIRES(mutex_);

  Files& files_;
  const std::string node_directory_;
  CatalogFile file_{files_, node_directory_};
  uint64_t saved_drop_ = 0;  // index of the newest drop in `file_`
  Mutex mutex_;
  std::map<std::string, SharedDatabase> by_name_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, SharedDatabase> by_id_ DQLITE_GUARDED_BY(mutex_);
  std::set<Database*> recent_ DQLITE_GUARDED_BY(mutex_);  // all are in `by_name_`
  std::map<uint64_t, CatalogChange> listed_ DQLITE_GUARDED_BY(mutex_);
  std::map<uint64_t, uint64_t> unnamed_ DQLITE_GUARDED_BY(mutex_);
  std::set<uint64_t> dropped_ DQLITE_GUARDED_BY(mutex_);
  std::deque<uint64_t> drop_order_ DQLITE_GUARDED_BY(mutex_);  // the IDs of `dropped_`, oldest first
  std::vector<CatalogChange> unsaved_ DQLITE_GUARDED_BY(mutex_);
  LogPoint last_drop_ DQLITE_GUARDED_BY(mutex_);
};

}  // namespace dqlite::vfs
