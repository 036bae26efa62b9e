#include "vfs/database/file_watcher.h"

#include "codec/base/log_queue.h"

namespace dqlite::vfs {

Status FileWatcher::check(Deadline deadline) {
  constexpr std::chrono::seconds kCheckInterval{1};
  const Deadline now = Clock::now();
  Deadline next = next_check_.load(std::memory_order_relaxed);
  const bool is_due = now >= next && next_check_.compare_exchange_strong(next, now + kCheckInterval);
  if (is_due && is_watched() && (has_error_ || !versions_.file().has_path())) {
    if (file_mutex_.try_lock()) {
      const MutexLock work(file_mutex_, std::adopt_lock);
      const Status found = versions_.file().check_path();
      if (found || is_stopped_) return check_now();  // quick, because the file is at its path
      MutexLock lock(mutex_);
      set_error(found, found.code() != Code::kRefused);
    } else {
      // Another thread is changing the file, and may just have restored it.
      Status found = versions_.file().check_path();
      if (found.code() != Code::kNotFound)
        found = {Code::kBusy, versions_.current()->record().name + " is being written; try again"};
      MutexLock lock(mutex_);
      if (!has_error_ && !is_stopped_) set_error(found, true);
    }
    on_missing_();
  }
  if (!has_error_.load(std::memory_order_acquire)) return Status::ok();
  MutexLock lock(mutex_);
  while (is_restoring_ && restore_ended_.wait_until(mutex_, deadline)) {
  }
  return error_;
}

Status FileWatcher::check_now() {
  if (!is_watched()) return Status::ok();
  const Result<bool> restored = versions_.file().ensure_path();
  if (restored && *restored) {
    base::queue_log(versions_.file().path() +
                    " was deleted while the node was running; it has been recreated with all its data");
    on_restored_();
  }
  MutexLock lock(mutex_);
  set_error(restored.status(), false);
  return error_;
}

void FileWatcher::restore() {
  if (!has_error_) return;
  MutexLock work(file_mutex_);
  (void)check_now();
}

Status FileWatcher::restore_at_exit() {
  if (!file_mutex_.try_lock()) {
    if (!has_error_) return Status::ok();
    file_mutex_.lock();
  }
  const MutexLock work(file_mutex_, std::adopt_lock);
  return check_now();
}

void FileWatcher::stop() {
  is_stopped_ = true;
  MutexLock lock(mutex_);
  set_error(Status::ok(), false);
}

bool FileWatcher::is_overwritten() {
  MutexLock lock(mutex_);
  return error_.code() == Code::kCorrupt;
}

void FileWatcher::set_error(Status error, bool is_restoring) {
  if (!error && error.message() != error_.message()) base::queue_log(error.message());
  error_ = std::move(error);
  has_error_ = !error_;
  is_restoring_ = is_restoring;
  if (!is_restoring) restore_ended_.notify_all();
}

}  // namespace dqlite::vfs
