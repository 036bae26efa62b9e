// Makes an existing SQLite file a replicated database when it is opened, if the cluster has no page under its name.
//
// An adoption is the first transaction of the database, and has all pages of the file. So it is atomic, needs bounded
// memory, and works on a follower too:
//
//   1. a read barrier and the write lock show that the database has no page
//   2. SQLite completes an interrupted write; the file is locked, checked and read
//   3. the file is renamed to the candidate (vfs/replica/stray_files.h), and an empty file gets its name and mode
//   4. the name is reserved, the pages are committed, and applying them removes the candidate
//
// A failure before step 3 leaves the file under its name. After step 3, the next open starts again with the candidate.
// The database is created by an earlier log entry than its pages, and the reservation keeps others from using it in between.
// The first files of a new node are not copied: they become the initial state of the cluster [B8].
//
// Runs in the host, on the thread of the open. Other opens of the same name wait.
#pragma once

#include <functional>
#include <map>
#include <string>

#include "codec/base/threads/mutex.h"
#include "vfs/access/host_access.h"
#include "vfs/options/open_request.h"

namespace dqlite::vfs {

// Returns the size of the file or the candidate that an open of `path` would adopt if the database has no page; 0 if
// there is none.
uint64_t bytes_to_adopt(Files& files, const std::string& path);

// Called before an adoption, and once before an import: the file may be that of a database which a program has just renamed.
void complete_moved_files(DatabaseDirectory& databases);
// Returns the file `name`, recovered, and locked against other programs. The caller keeps the node from using it. Sets
// `damage` if it fails the integrity check.
Result<std::unique_ptr<DatabaseFile>> open_checked_file(DatabaseDirectory& databases, const std::string& name,
                                                        bool may_call_sqlite, Status& damage);

class Adopter {
 public:
  // May found a cluster whose initial state has the requested file. Otherwise the file passes through the Raft log.
  using Found = std::function<Status(const OpenRequest&)>;

  // Tells the other members that this machine has the content of the database. May be empty.
  using Reserve = std::function<void(const std::string& name)>;

  Adopter(HostAccess& node, Found found, Reserve reserve = {})
      : node_(node),
        set_(node.storage().database_set()),
        found_(std::move(found)),
        reserve_(std::move(reserve)) {}

  // True if an open must call `adopt` first, because it would show an empty database in place of a file.
  [[nodiscard]] bool is_needed(const std::string& name);
  // Ok also if the cluster has the database already; a different file has then been moved aside.
  Status adopt(const OpenRequest& request, int timeout_ms);
  // True while an adoption has the write lock of the database, and waits for the outcome of step 4. Never waits.
  [[nodiscard]] bool is_committing(const std::string& name);
  // Waits for the COMMIT for which the node has created the file, because a program that finds the file expects its tables.
  // After the timeout, or without a leader, the database opens empty.
  void await_first_commit(Database& database, int timeout_ms);

 private:
  Status attempt(const OpenRequest& request, int timeout_ms, Deadline deadline);
  Status commit_file(const OpenRequest& request, CommitPart& part, int timeout_ms);
  void set_committing(const std::string& name, bool is_committing);
  [[nodiscard]] std::string path_of(const std::string& name) const { return node_.directory() + "/" + name; }

  HostAccess& node_;
  DatabaseSet& set_;
  const Found found_;
  const Reserve reserve_;
  Mutex mutex_;
  Condition ended_;
  std::map<std::string, bool> running_ DQLITE_GUARDED_BY(mutex_);  // by name; true if it is committing
};

}  // namespace dqlite::vfs
