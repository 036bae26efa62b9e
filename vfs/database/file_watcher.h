// Notices when another program deletes, replaces or overwrites a database file, and restores a deleted one
// (DatabaseFile::ensure_path). Commits, opens and checkpoints ask it. Any thread.
#pragma once

#include <atomic>
#include <functional>

#include "codec/base/clock.h"
#include "codec/base/mutex.h"
#include "vfs/file/file_versions.h"

namespace dqlite::vfs {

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
  // Checks at once, and restores a deleted file on this thread.
  Status check_now() DQLITE_REQUIRES(file_mutex_);
  void restore();
  // Restores the file when the process exits, because what is only in a deleted file would be lost. Waits for a
  // running checkpoint, which checks the path too, only if the file is known to be missing.
  Status restore_at_exit();
  // Ends all checks, because the database is dropped.
  void stop() DQLITE_REQUIRES(file_mutex_);
  // True if the last check found that another program wrote over the file.
  [[nodiscard]] bool is_overwritten();

 private:
  [[nodiscard]] bool is_watched() const {
    return !is_stopped_ && versions_.current()->record().database != 0;
  }
  void set_error(Status error, bool is_restoring) DQLITE_REQUIRES(mutex_);

  FileVersions& versions_;
  const std::function<void()> on_restored_;
  std::function<void()> on_missing_ = [] {};
  std::atomic<Deadline> next_check_{};
  std::atomic<bool> is_stopped_{false};
  std::atomic<bool> has_error_{false};  // read without the mutex for speed, changed under it
  Mutex file_mutex_;                    // guards no field; serializes all changes of the file
  Mutex mutex_;
  Status error_ DQLITE_GUARDED_BY(mutex_);
  bool is_restoring_ DQLITE_GUARDED_BY(mutex_) = false;
  Condition restore_ended_;
};

}  // namespace dqlite::vfs
