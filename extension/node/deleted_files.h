// Drops the databases whose files were deleted or replaced, on a node with `on_delete=drop`. The file is restored
// instead if a connection on this machine has the database open, or if the drop fails. Until that is decided,
// vfs::FileWatcher leaves the name alone.
//
// `rm -rf` may delete the databases before `dqlite-node`, and until then looks like a deletion of single files. So
// nothing is dropped before a pause has passed in which no further database has vanished, and only if `dqlite-node` is
// still in its place after that pause. A slower removal does drop databases, so every member keeps a copy of them
// (vfs/replica/dropped_copies.h).
//
// Any thread. Several threads may decide about one database at once, because a second drop of it has no effect.
#pragma once

#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/worker.h"
#include "vfs/os/files.h"
#include "vfs/replica/database_set.h"

namespace dqlite::extension {

// Tells with one system call whether a file of a directory may have been created, deleted or renamed. One thread at a
// time.
class DirectoryWatch {
 public:
  // True if the directory has changed since the last call. Each change is reported twice, because a further one within
  // the same tick of the file system's clock leaves the time as it is.
  bool has_changed(const std::string& directory) {
    const Result<vfs::FileInfo> info = vfs::posix_files().path_info(directory);
    const bool is_new = !info || *info != seen_;
    if (info) seen_ = *info;
    return std::exchange(was_new_, is_new) || is_new;
  }

 private:
  vfs::FileInfo seen_;
  bool was_new_ = false;
};

class DeletedFiles {
 public:
  using Drop = std::function<Status(vfs::Database&)>;

  // Starts a thread that notices deletions. `has_directory` tells whether `dqlite-node` is still the node's own.
  DeletedFiles(vfs::DatabaseSet& set, std::function<bool()> has_directory, Drop drop);

  // Decides about the database that is about to be opened, if its file was deleted.
  void before_open(const std::string& name);
  // Decides about all deleted files, and lets later ones be restored.
  void before_exit(Deadline deadline, const Drop& drop);
  // Waits for the thread, and thus for a drop that is under way.
  void stop() { worker_.join(); }

 private:
  using Databases = std::vector<vfs::SharedDatabase>;

  Deadline check();
  [[nodiscard]] Databases find_deleted();
  // Restores the file if the database is open, and returns true then.
  bool keep_if_open(vfs::Database& database);
  // Returns the deleted databases once their number has not grown for `pause`, or none if it does until `deadline`.
  Databases await_last_deletion(Clock::duration pause, Deadline deadline);
  void decide(vfs::Database& database, const Drop& drop);

  vfs::DatabaseSet& set_;
  vfs::DatabaseDirectory& databases_ = set_.directory();
  const std::function<bool()> has_directory_;
  const Drop drop_;
  DirectoryWatch watch_;  // belongs to the thread
  base::Worker worker_{"dqlite-drop", [this] { return check(); }};
};

}  // namespace dqlite::extension
