#include "vfs/database/file_watcher.h"

#include <utility>

#include "codec/base/log/log_queue.h"
#include "codec/base/text/quoting.h"
#include "vfs/os/launcher.h"

namespace dqlite::vfs {
namespace {

std::string stale_move_warning(const std::string& path, const Status& cause) {
  return path +
         " was moved or deleted while the node was running, and has been recreated with all its data. "
         "If it was moved, that file lacks the last commits, and cannot be completed: " +
         cause.message() + "; make a complete copy with dqlite_backup()";
}

std::string overwritten_warning(const std::string& path) {
  return path +
         " was overwritten while the node was running; that content is not replicated, and the copy of any "
         "other member replaces it; " +
         advice_to_restore(path);
}

}  // namespace

std::string restored_warning(const std::string& path, const std::string& name, const std::string& why_kept) {
  return formatted(
      "{} was deleted while the node was running, and has been recreated with all its data{}; to delete a "
      "database, call dqlite_drop({}){}",
      path, why_kept.empty() ? "" : " because " + why_kept, base::sql_literal(name),
      why_kept.empty() ? ", or start the node with on_delete=drop" : "");
}

std::string advice_to_restore(const std::string& path) {
  return "to return to a backup on all members, copy its database file elsewhere, and run: dqlite-ctl restore FILE --database " +
         base::shell_word(path);
}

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
      if (is_undecided()) {
        (void)check_now();
      } else {
        MutexLock lock(mutex_);
        set_error(found, found.code() != Code::kRefused);
      }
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

Status FileWatcher::check_name(Deadline deadline) {
  if (has_error_ || action() != FileAction::kNone) next_check_ = Deadline{};
  return check(deadline);
}

Status FileWatcher::check_now() {
  if (!is_watched()) return Status::ok();
  if (is_undecided()) {
    MutexLock lock(mutex_);
    set_error(
        {Code::kRefused, versions_.file().path() +
                             " was deleted or replaced, and is about to be dropped or restored; try again"},
        true);
    return error_;
  }
  complete_now();
  const Result<bool> restored =
      has_directory_() || versions_.file().check_path()
          ? versions_.file().ensure_path()
          : Status(
                Code::kRefused,
                versions_.file().path() +
                    " was deleted or moved with its directory while the node was running; move it back, or stop the process; " +
                    advice_to_restore(versions_.file().path()));
  std::string warning;
  if (restored && *restored) {
    on_restored_();
    const std::string& path = versions_.file().path();
    warning = completion_ ? restored_warning(path, versions_.file().record().name, why_kept_)
                          : stale_move_warning(path, completion_.status());
    base::queue_log(warning);
    report_warning_to_launcher(warning);
  }

  // The repair would otherwise undo a program's own restore without a trace.
  const bool is_overwritten = versions_.file().state() == FileState::kOverwritten;
  if (!std::exchange(was_overwritten_, is_overwritten) && is_overwritten) {
    const std::string message = overwritten_warning(versions_.file().path());
    base::queue_log(message);
    report_warning_to_launcher(message);
  }

  const bool is_replaced = !restored.is_ok() && versions_.file().locate() == FileState::kReplaced;
  if (!std::exchange(was_replaced_, is_replaced) && is_replaced)
    report_warning_to_launcher(restored.status().message());

  // Whoever has moved a foreign file away, as the error advised, expects the database to come back.
  const bool is_expected =
      std::exchange(was_refused_, restored.status().code() == Code::kRefused) && completion_;
  if (restored) {
    why_kept_.clear();
    completion_ = false;
  }
  MutexLock lock(mutex_);
  if (!warning.empty() && !is_expected) notice_ = std::move(warning);
  set_error(restored.status(), false);
  return error_;
}

// The number of members matters only for a file that has lost its pages, which is the repairer's concern.
FileAction FileWatcher::action_for(FileState state) const {
  return decide(state, Members::kSeveral, on_delete_ != nullptr ? on_delete_->load() : OnDelete::kRestore);
}

bool FileWatcher::is_undecided() {
  return why_kept_.empty() && !is_stopped_ &&
         (completion_ ? action() : action_for(FileState::kMovedStale)) == FileAction::kDrop;
}

// Tries once, because the file belongs to the program that moved it from then on.
void FileWatcher::complete_now() {
  const FileState state = versions_.file().locate();
  const bool has_left = state == FileState::kUnlinked || state == FileState::kReplaced;
  if (has_left && completion_ && !*completion_ && has_directory_()) completion_ = complete_();
}

bool FileWatcher::complete_moved_file() {
  if (!is_watched() || action() == FileAction::kNone) return true;
  MutexLock work(file_mutex_);
  if (is_stopped_) return true;
  complete_now();
  if (completion_) return true;
  (void)check_now();
  return false;
}

// The second check excludes a file that this node is exchanging itself.
bool FileWatcher::is_due_for_drop() {
  if (action() != FileAction::kDrop) return false;
  MutexLock work(file_mutex_);
  return is_undecided();
}

void FileWatcher::keep(const std::string& why) {
  MutexLock work(file_mutex_);
  if (!is_watched() || !is_undecided()) return;
  why_kept_ = why;
  (void)check_now();
}

Status FileWatcher::lasting_error() {
  if (!has_error_) return Status::ok();
  MutexLock lock(mutex_);
  return is_restoring_ ? Status::ok() : error_;
}

std::string FileWatcher::notice() {
  MutexLock lock(mutex_);
  return notice_;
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

void FileWatcher::set_error(Status error, bool is_restoring) {
  // A check that has overlapped a checkpoint shows no fault. The repeated check reports a real one.
  const bool is_unconfirmed = is_restoring && error.code() == Code::kBusy;
  if (!error.is_ok() && !is_unconfirmed && error.message() != error_.message())
    base::queue_log(error.message());
  error_ = std::move(error);
  has_error_ = !error_.is_ok();
  is_restoring_ = is_restoring;
  if (!is_restoring) restore_ended_.notify_all();
}

}  // namespace dqlite::vfs
