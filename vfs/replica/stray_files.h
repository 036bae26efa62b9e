// Files that have the name of a database and are not the node's. The node moves them away when it needs the name.
//
//   app.db.dqlite-adopting    the *candidate*: it waits here as long as the database has no page, and an open adopts
//                             it (vfs/sqlite/adopter.h)
//   app.db.aside-<n>          a file that did not become the database; it is never deleted, and is a warning as long
//                             as it exists
//
// When the database gets its first pages, the candidate is compared with them. It is removed if the cluster has the
// same pages, and moved aside otherwise. So an adoption needs no record of its own: whatever crashes, and whoever
// wins, the Raft log decides. The -wal, -shm and -journal of a file move with it.
//
// The comparison reads the whole candidate. For a large one it runs on a thread of its own, and without `moving_`, so
// that the applier continues. Later commits stay out of the database file meanwhile, so a restart finds the first state again.
// A candidate with a -wal or -journal counts as large, because SQLite must first complete or undo its last write.
//
// Any thread; all but `warnings` may block on the disk.
#pragma once

#include <atomic>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "vfs/replica/aside_notices.h"
#include "vfs/replica/catalog.h"

namespace dqlite::vfs {

// Returns the path of the candidate for the database at `path`.
std::string candidate_path(const std::string& path);
// Returns kRefused if the names of the candidate and its side files would be too long.
Status check_adoptable_name(const std::string& name);
// True if something other than an empty file has this path.
bool is_occupied(Files& files, const std::string& path);
// True if `path` is a symbolic link.
bool is_link(Files& files, const std::string& path);
// True if the file has more than one hard link.
bool has_other_names(const std::string& path);

class StrayFiles {
 public:
  // Applies the -wal or -journal of the plain database at `path`. After a failure, the files are as they were.
  using CompleteWrite = std::function<Status(const std::string& path, const Cancel& is_cancelled)>;

  StrayFiles(Files& files, std::string directory, std::string node_directory, Catalog& catalog)
      : files_(files),
        directory_(std::move(directory)),
        node_directory_(std::move(node_directory)),
        catalog_(catalog) {}

  // Finds the candidates and the files that were moved aside, and completes moves that a crash interrupted. Called when the node starts.
  // Without `complete_write`, a candidate that has a -wal or -journal differs from every database.
  Status load(CompleteWrite complete_write);
  // Finds the candidate of one database before that is adopted or created, because `load` searches only the directories of
  // known databases.
  void find_in_subdirectory(const std::string& name);
  // Applies the -wal or -journal of the plain file of that name, or else of its candidate. A move of that file cancels this, and
  // waits for its end. After a failure, a comparison fails too.
  void complete_write(const std::string& name, const Cancel& is_cancelled);
  // Frees the name of a database that has no record and no open file. Durable on return.
  Status move_away(const std::string& name);
  // Removes or moves aside the candidates of databases that have pages, and large ones later. Called after each log
  // entry and snapshot, so it finds the first state of a database. Cheap if there is no candidate.
  void dispose_of_candidates();
  // Does the same, but returns only when a large candidate of this database is gone, too.
  void await_disposal(const std::string& name);
  // Lets the caller make the candidate the database's own file. Fails, and leaves it unchanged, unless it has the pages of
  // `state`, no other name and no other user. Reads the whole file.
  Status release_candidate(const std::string& name, const CheckpointRecord& state);
  // Cancels a comparison, and waits for the end of the thread. The next start compares the candidate again.
  void stop() { worker_.join(); }
  // Moves the candidate of a database aside, so that no open adopts it after a drop. Durable on return.
  // A failure is only a warning, because a foreign file must not keep a log entry from being applied.
  void give_up(const std::string& name);
  // Does so for all candidates, because a snapshot does not tell which names were dropped.
  void give_up_all();
  // Moves the file of a database aside for Removal::kMoveAside. Durable on return.
  Status keep_unlisted(const std::string& name);
  // Does so after an inferred drop whose copy cannot be made. Best effort.
  void keep_dropped(const std::string& name);
  // Forgets the files that were deleted or closed. Called once a second.
  void check();
  [[nodiscard]] std::vector<std::string> warnings();
  // Passes the warnings about the next few files that are moved aside to `report`, on the thread that moves them.
  void report_to(std::function<void(const std::string&)> report) { notices_.report_to(std::move(report)); }
  // Returns the warning about the file that was last moved aside from `name` since the start, or an empty text.
  [[nodiscard]] std::string warning_about(const std::string& name) { return notices_.warning_about(name); }

 private:
  // A candidate with more pages is large. Reading that many delays the applier by a few milliseconds.
  static constexpr uint32_t kMaxSmallCandidatePages = 4096;

  struct Candidate {
    Deadline since;
    // These two are set while a large candidate awaits its comparison.
    std::optional<CommitMark> first_state{};
    std::shared_ptr<const uint64_t> checkpoint_limit{};
  };

  Status load_directory(const std::string& prefix);
  std::optional<CommitMark> first_state_of(const std::string& name);
  [[nodiscard]] bool has_unfinished_write(const std::string& path);
  void cancel_completion(const std::string& name) DQLITE_REQUIRES(moving_);
  Deadline dispose_of_large_candidates();
  void dispose_of_large_candidate(const std::string& name);
  // Returns the candidate, locked against other programs, if it has the pages of `state`.
  Result<std::unique_ptr<DatabaseFile>> open_if_same(const std::string& name, const CommitMark& state,
                                                     const Cancel& is_cancelled = {});
  void dispose_of_candidate(const std::string& name, Result<std::unique_ptr<DatabaseFile>> same)
      DQLITE_REQUIRES(moving_);
  Status remove_candidate(const std::string& name, const DatabaseFile& file) DQLITE_REQUIRES(moving_);
  Status move_aside(const std::string& from, const std::string& path) DQLITE_REQUIRES(moving_);
  void move_candidate_aside(const std::string& name) DQLITE_REQUIRES(moving_);
  void resume(const std::string& name);
  Status complete_move(const std::string& name);
  void note_candidate(const std::string& name);
  void guard_open_files() DQLITE_REQUIRES(moving_);

  Files& files_;
  const std::string directory_;
  const std::string node_directory_;
  Catalog& catalog_;
  AsideNotices notices_{files_, directory_};
  std::atomic<bool> has_candidates_{false};
  CompleteWrite complete_write_;  // set by `load`
  Mutex comparing_;               // held while a large candidate is compared; taken before `moving_`
  Mutex moving_;  // held over disk calls; taken after FileWatcher::file_mutex, and before Database::mutex
  // For each name in `complete_write`, the flag that cancels that call.
  std::map<std::string, std::atomic<bool>> completing_ DQLITE_GUARDED_BY(moving_);
  Condition completed_;
  // Moved files that another program may have open.
  std::vector<std::shared_ptr<DataFile>> open_files_ DQLITE_GUARDED_BY(moving_);
  Mutex mutex_;
  std::map<std::string, Candidate> candidates_ DQLITE_GUARDED_BY(mutex_);  // by name
  base::Worker worker_{"dqlite-compare", [this] { return dispose_of_large_candidates(); }};
};

}  // namespace dqlite::vfs
