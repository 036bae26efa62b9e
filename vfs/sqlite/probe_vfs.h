// A VFS in memory that records the calls at which the real VFS would commit, and can refuse them. It serves the one
// connection of commit_probe.h.
//
// An object belongs to the thread that creates it, and must outlive that connection. A thread has one at a time.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <vector>

#include "vfs/os/sqlite_api.h"

namespace dqlite::vfs {

class ProbeVfs {
 public:
  static constexpr const char* kName = "dqlite-probe";
  // The name of the commit point at which SQLite deletes a super-journal with a sync.
  static constexpr const char* kSuperJournal = "super-journal";
  static constexpr int kRefusal = SQLITE_IOERR_FSYNC;

  // A COMMIT_PHASETWO for a database in WAL mode, which has the database's name, or kSuperJournal.
  struct CommitPoint {
    std::string name;
    std::string wal_state;
    bool follows_read_lock = false;  // true if a database has changed its read lock since it released WRITE
  };

  // Registers the VFS, which then stays registered, because another thread may be using it.
  ProbeVfs();
  ~ProbeVfs();
  ProbeVfs(const ProbeVfs&) = delete;
  ProbeVfs& operator=(const ProbeVfs&) = delete;

  // Forgets the commit points, and sets whether the next ones fail with kRefusal.
  void begin_recording(bool refuses);
  [[nodiscard]] const std::vector<CommitPoint>& commit_points() const { return commit_points_; }
  // Returns the frames and the wal-index headers of all databases.
  [[nodiscard]] std::string wal_state() const;

 private:
  friend struct ProbeMethods;
  struct File;

  int reach_commit_point(const std::string& name);

  std::map<std::string, std::shared_ptr<File>> files_;
  std::vector<CommitPoint> commit_points_;
  bool refuses_ = false;
  bool has_changed_read_lock_ = false;
};

}  // namespace dqlite::vfs
