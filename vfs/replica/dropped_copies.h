// Keeps a copy of each database whose drop was inferred from a deleted file, so that the drop can be undone.
//
//   dqlite-node/inferred-drop-<id>                  empty; the drop of this database is marked as inferred
//   dqlite-node/dropped/<name>.<id>                 a plain SQLite file with all commits
//   dqlite-node/dropped/<name>.<id>.incomplete      the same, if this node may have lacked the last commits
//
// The mark is a log entry before the drop (codec::DropMark). It is stored because the log may be compacted between the
// two. A member that gets a snapshot instead asks the leader which copies it keeps. A drop without a mark is an order,
// and leaves no copy.
//
// Question: u16 kDroppedCopiesTag. Answer: u64 for each ID.
//
// Any thread; all but `is_marked`, `answer` and `warning` may block on the disk.
#pragma once

#include <chrono>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/io/node_names.h"
#include "codec/base/threads/mutex.h"
#include "codec/command.h"
#include "vfs/commit/replicator.h"
#include "vfs/replica/catalog.h"

namespace dqlite::vfs {

class DroppedCopies {
 public:
  static constexpr std::chrono::hours kRetention{24};
  // The copies take at most this multiple of the free disk space, which is three quarters of the space that would be
  // free without them.
  static constexpr uint64_t kBytesPerFreeByte = 3;

  DroppedCopies(Files& files, std::string node_directory, Catalog& catalog)
      : files_(files), node_directory_(std::move(node_directory)), catalog_(catalog) {}

  // Finds the marks and the copies. Called when the node starts, after the catalog has its databases.
  Status load();

  // Does nothing if there is no such database. A mark that cannot be stored lasts until the node stops.
  void mark(const codec::DropMark& mark);
  [[nodiscard]] bool is_marked(uint64_t id);
  // Marks the databases of which the leader keeps a copy, or all of `dropped` if it does not respond.
  // Called before a snapshot is installed.
  void fetch_marks(Replicator& replicator, const std::vector<uint64_t>& dropped);
  static bool is_question(ByteView question);
  [[nodiscard]] Bytes answer();

  // Makes the copy of a database that is about to be removed. `is_current`: this node has been sent all
  // its commits. Durable on return, and may be repeated after a crash. Returns false if that has failed.
  bool keep(Database& database, bool is_current);
  // Removes the mark of a database that is gone.
  void forget(uint64_t id);

  // Deletes the copies that have expired, and the oldest while they take too much space. Called once a second.
  void expire(Deadline now);
  // Says how to bring the databases back; empty if there is no copy.
  [[nodiscard]] std::string warning();

 private:
  struct Copy {
    std::string file_name;
    std::string database;  // its name, shortened if it is very long
    uint64_t id = 0;
    uint64_t size_bytes = 0;
  };

  [[nodiscard]] std::string directory() const { return node_directory_ + "/" + base::kDroppedDirectory; }
  [[nodiscard]] std::string path_of(const std::string& file_name) const {
    return directory() + "/" + file_name;
  }
  [[nodiscard]] std::string mark_path(uint64_t id) const;
  Status write_copy(Database& database, bool is_current);
  Status link(Database& database, const std::string& file_name);
  void note(const std::string& file_name);

  Files& files_;
  const std::string node_directory_;
  Catalog& catalog_;
  Mutex mutex_;
  std::set<uint64_t> marked_ DQLITE_GUARDED_BY(mutex_);
  std::multimap<Deadline, Copy> copies_ DQLITE_GUARDED_BY(mutex_);  // by the time at which they expire
};

}  // namespace dqlite::vfs
