// Notices when another program deletes, replaces or overwrites a database file, and restores a deleted one
// (DatabaseFile::ensure_path). Commits, opens and checkpoints ask it. Any thread.
#pragma once

#include <atomic>
#include <functional>
#include <string>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "vfs/file/file_versions.h"

namespace dqlite::vfs {

// Returns the warning that a deleted file is back. `why_kept`: why `on_delete=drop` has not dropped it, or empty.
std::string restored_warning(const std::string& path, const std::string& name,
                             const std::string& why_kept = "");

// Returns the advice for a user who has put a backup in place of the database at `path`.
std::string advice_to_restore(const std::string& path);

class FileWatcher {
 public:
  // `on_restored` is called when a new file has replaced a deleted one.
  FileWatcher(FileVersions& versions, std::function<void()> on_restored)
      : versions_(versions), on_restored_(std::move(on_restored)) {}

  // Serializes all changes of the file, and is held over disk calls.
  Mutex& file_mutex() DQLITE_THREAD_ATTRIBUTE(lock_returned(file_mutex_)) { return file_mutex_; }
  // Sets the function that has another thread call `restore`. Called before the first connection.
  void on_missing(std::function<void()> handler) { on_missing_ = std::move(handler); }

  // Returns an error if the file was deleted, replaced or overwritten; commits must then fail. Checks once a
  // second at most. Another thread restores a deleted file, which may be large; waits for that until `deadline`.
  Status check(Deadline deadline = {});
  // Like `check`, but also notices a file that has lost its name within the last second.
  Status check_name(Deadline deadline);
  // Checks at once, and restores a deleted file on this thread.
  Status check_now() DQLITE_REQUIRES(file_mutex_);
  void restore();
  // Restores the file when the process exits, because what is only in a deleted file would be lost. Waits for a
  // running checkpoint, which checks the path too, only if the file is known to be missing.
  Status restore_at_exit();
  // Ends all checks, because the database is dropped.
  void stop() DQLITE_REQUIRES(file_mutex_);
  [[nodiscard]] bool has_error() const { return has_error_; }
  // Returns what the last check found, unless the file is about to be restored or dropped.
  [[nodiscard]] Status lasting_error();
  // Returns the warning that the file was deleted and restored, or an empty text.
  [[nodiscard]] std::string notice();

  // Sets the test that the directory is still that of this node. Called before the first connection.
  void restore_only_if(std::function<bool()> has_directory) { has_directory_ = std::move(has_directory); }
  // Called before the first connection.
  void follow(const std::atomic<OnDelete>& on_delete) { on_delete_ = &on_delete; }
  // True if the file's state calls for FileAction::kDrop, and `keep` has not been called since.
  [[nodiscard]] bool is_due_for_drop();
  // Restores such a file instead, on this thread. `why` goes into the warning.
  void keep(const std::string& why);
  // Sets the function that adds missing commits to a moved file (moved_file.h). Called before the first connection.
  void on_moved(std::function<Result<bool>()> complete) { complete_ = std::move(complete); }
  // Completes the file if it was moved. If that fails, restores the database instead, and returns false.
  bool complete_moved_file();

 private:
  void complete_now() DQLITE_REQUIRES(file_mutex_);
  [[nodiscard]] FileAction action() const { return action_for(versions_.file().locate()); }
  [[nodiscard]] FileAction action_for(FileState state) const;
  bool is_undecided() DQLITE_REQUIRES(file_mutex_);
  [[nodiscard]] bool is_watched() const {
    return !is_unusable(versions_.file().state()) && !is_stopped_ &&
           versions_.current()->record().database != 0;
  }
  void set_error(Status error, bool is_restoring) DQLITE_REQUIRES(mutex_);

  FileVersions& versions_;
  const std::function<void()> on_restored_;
  std::function<void()> on_missing_ = [] {};
  std::function<bool()> has_directory_ = [] { return true; };
  std::function<Result<bool>()> complete_ = [] { return false; };
  std::atomic<Deadline> next_check_{};
  std::atomic<bool> is_stopped_{false};
  std::atomic<bool> has_error_{false};  // read without the mutex for speed, changed under it
  Mutex file_mutex_;                    // serializes all changes of the file
  const std::atomic<OnDelete>* on_delete_ = nullptr;
  std::string why_kept_
      DQLITE_GUARDED_BY(file_mutex_);  // empty: `keep` was not called since the file had its name
  Result<bool> completion_ DQLITE_GUARDED_BY(file_mutex_) =
      false;                                                 // of `complete_`, since the file had its name
  bool was_refused_ DQLITE_GUARDED_BY(file_mutex_) = false;  // the last attempt to restore it
  // What the last check found, so that each incident is reported once.
  bool was_overwritten_ DQLITE_GUARDED_BY(file_mutex_) = false;
  bool was_replaced_ DQLITE_GUARDED_BY(file_mutex_) = false;
  Mutex mutex_;
  std::string notice_ DQLITE_GUARDED_BY(mutex_);
  Status error_ DQLITE_GUARDED_BY(mutex_);
  bool is_restoring_ DQLITE_GUARDED_BY(mutex_) = false;
  Condition restore_ended_;
};

}  // namespace dqlite::vfs
