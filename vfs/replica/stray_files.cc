#include "vfs/replica/stray_files.h"

#include <sys/stat.h>

#include <algorithm>
#include <climits>
#include <mutex>
#include <string_view>
#include <utility>

#include "codec/base/log_queue.h"
#include "codec/checksum.h"
#include "codec/command.h"
#include "vfs/file/file_lock.h"
#include "vfs/file/move_aside.h"
#include "vfs/os/database_path.h"

namespace dqlite::vfs {
namespace {

constexpr std::string_view kCandidateSuffix = ".dqlite-adopting";
// `warning` names this many files of each kind at most. SQLite's error log names all that were moved aside.
constexpr size_t kMostStrayWarnings = 8;
// Most candidates wait only from a CREATE to the next entry, and need no warning.
constexpr std::chrono::seconds kQuietCandidateTime{10};

std::string moved_aside_warning(const std::string& path, const std::string& aside) {
  return path + " did not belong to the cluster's database of that name, and was moved to " + aside +
         "; delete that file when you no longer need it";
}

}  // namespace

std::string candidate_path(const std::string& path) {
  return path + std::string(kCandidateSuffix);
}

Status check_adoptable_name(const std::string& name) {
  constexpr size_t kLongestAdoptedName =
      NAME_MAX - kCandidateSuffix.size() - std::string_view("-journal").size();
  if (name.size() <= kLongestAdoptedName) return Status::ok();
  return {Code::kRefused, "the name is too long; rename the file to at most " +
                              std::to_string(kLongestAdoptedName) + " bytes"};
}

bool is_occupied(Files& files, const std::string& path) {
  const Result<FileInfo> info = files.path_info(path);
  return info && info->size_bytes != 0;
}

bool is_link(Files& files, const std::string& path) {
  const Result<uint32_t> mode = files.mode_at(path);
  return mode && S_ISLNK(*mode);
}

Status StrayFiles::load() {
  for (const SharedDatabase& database : catalog_.list().databases) find_in_subdirectory(database->name());
  const Result<std::vector<std::string>> entries = files_.list(directory_);
  // In a directory that may not be listed, an open still finds the candidate of its database.
  if (!entries) return entries.status().code() == Code::kRefused ? Status::ok() : entries.status();
  for (const std::string& entry : *entries) {
    if (entry.ends_with(kCandidateSuffix)) resume(entry.substr(0, entry.size() - kCandidateSuffix.size()));
  }
  return Status::ok();
}

void StrayFiles::find_in_subdirectory(const std::string& name) {
  if (!codec::is_in_subdirectory(name)) return;
  const MutexLock moving(moving_);
  if (files_.path_info(candidate_path(directory_ + "/" + name))) resume(name);
}

// The node's own file is created after the last side file has moved.
void StrayFiles::resume(const std::string& name) {
  if (files_.path_info(directory_ + "/" + name).status().code() != Code::kNotFound) {
    note_candidate(name);
  } else if (const Status moved = complete_move(name); !moved) {
    base::queue_log(moved.message());
  }
}

// The file moves before its side files, because an open would adopt it without them after a crash in between.
Status StrayFiles::move_away(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const std::string candidate = candidate_path(path);
  const MutexLock moving(moving_);
  if (is_link(files_, path)) return move_aside(path, path);
  if (auto file = files_.open_database(path, false); file && (*file)->is_open_elsewhere())
    open_files_.push_back(std::move(*file));
  guard_open_files();
  if (!is_occupied(files_, path)) return move_aside(path, path);
  if (files_.path_info(candidate)) DQLITE_TRY(move_aside(candidate, path));
  DQLITE_TRY(files_.rename_new(path, candidate));
  return complete_move(name);
}

// If a side file cannot follow the candidate, all files get their names back, so that they stay together.
Status StrayFiles::complete_move(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const std::string candidate = candidate_path(path);
  note_candidate(name);
  DQLITE_TRY(files_.sync_directory(split_path(path).directory));
  Status moved = move_side_files(files_, path, candidate);
  if (!moved && move_side_files(files_, candidate, path)) (void)files_.rename_new(candidate, path);
  return moved;
}

Status StrayFiles::move_aside(const std::string& from, const std::string& path) {
  DQLITE_TRY_VALUE(const std::string aside, vfs::move_aside(files_, from, path + ".aside-"));
  for (const char* suffix : {"", "-wal", "-journal"}) {
    if (!files_.path_info(aside + suffix)) continue;
    note({aside + suffix, moved_aside_warning(path + suffix, aside + suffix)});
    break;
  }
  return Status::ok();
}

void StrayFiles::dispose_of_candidates() {
  if (!has_candidates_) return;
  const MutexLock moving(moving_);
  MutexLock lock(mutex_);
  for (const auto& [name, since] : std::map(candidates_)) {
    {
      const MutexUnlock unlock(mutex_);
      const SharedDatabase database = catalog_.find_name(name);
      const DatabaseView state = database != nullptr ? database->committed() : DatabaseView();
      if (state.mark.page_count == 0) continue;
      dispose_of_candidate(name, state);
    }
    candidates_.erase(name);
  }
  has_candidates_ = !candidates_.empty();
}

void StrayFiles::dispose_of_candidate(const std::string& name, const DatabaseView& state) {
  if (!remove_if_same(name, state)) move_candidate_aside(name);
  guard_open_files();  // the comparison has released its locks
}

void StrayFiles::move_candidate_aside(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const std::string candidate = candidate_path(path);
  const Status moved = files_.path_info(candidate) ? move_aside(candidate, path) : Status::ok();
  if (moved) return;
  note({candidate,
        "cannot move " + candidate + " aside: " + moved.message() +
            "; move or delete that file, because an open adopts it if the database does not exist"});
}

void StrayFiles::give_up(const std::string& name) {
  const MutexLock moving(moving_);
  move_candidate_aside(name);
}

Status StrayFiles::keep_unlisted(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const MutexLock moving(moving_);
  if (!is_occupied(files_, path)) return Status::ok();
  DQLITE_TRY_VALUE(const std::string aside, vfs::move_aside(files_, path, path + ".aside-"));
  note(
      {aside,
       path + " was moved to " + aside +
           ", because another member neither has that database nor a record of its drop; "
           "delete that file if the database was dropped or is available again, and otherwise rename it back and open it"});
  return Status::ok();
}

void StrayFiles::keep_dropped(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const MutexLock moving(moving_);
  const Result<std::string> aside = vfs::move_aside(files_, path, path + ".aside-");
  if (!aside) return base::queue_log(aside.status().message());
  note(
      {*aside,
       name +
           " was dropped because its file was deleted on a member with on_delete=drop; its last checkpoint is in " +
           *aside + ", so delete that file, or rename it back and open it"});
}

void StrayFiles::give_up_all() {
  dispose_of_candidates();
  mutex_.lock();
  const std::map<std::string, Deadline> candidates = std::exchange(candidates_, {});
  mutex_.unlock();
  for (const auto& [name, since] : candidates) give_up(name);
}

// The removal is durable, because a candidate that came back after a drop would be adopted again.
Status StrayFiles::remove_if_same(const std::string& name, const DatabaseView& state) {
  DQLITE_TRY_VALUE(
      const std::unique_ptr<DatabaseFile> opened,
      DatabaseFile::open_unrecorded(files_, directory_, node_directory_, candidate_path(name), false));
  DatabaseFile& file = *opened;
  DQLITE_TRY(file.lock_found());
  if (file.found().page_count != state.mark.page_count) return {Code::kRefused, "it has another size"};
  uint64_t checksum = 0;
  Status read = file.read_found([&checksum](uint32_t number, const Bytes& page) {
    checksum ^= codec::page_hash(number, page);
    return Status::ok();
  });
  if (!read) return read;
  if (checksum != state.mark.checksum) return {Code::kRefused, "it has other pages"};
  // Best effort: the file may belong to another user.
  (void)files_.copy_owner(file.path(), directory_ + "/" + name);
  for (const char* suffix : kSideFiles) DQLITE_TRY(files_.remove(file.path() + suffix));
  DQLITE_TRY(files_.remove(file.path()));
  return files_.sync_directory(split_path(file.path()).directory);
}

// A connection to a moved file still looks for its journal under the old name. Unless it finds RESERVED on its file,
// it takes the journal of a checkpoint for a hot one, writes those pages into its file, and deletes the journal.
void StrayFiles::guard_open_files() {
  std::erase_if(open_files_, [](const std::shared_ptr<DataFile>& file) {
    const bool is_open = file->is_open_elsewhere();
    // kBusy: the other program has that lock itself, and the next check tries again.
    (void)file->lock(kReservedByte, 1, is_open ? LockKind::kWrite : LockKind::kNone);
    return !is_open;
  });
}

void StrayFiles::note_candidate(const std::string& name) {
  const MutexLock lock(mutex_);
  candidates_[name] = Clock::now();
  has_candidates_ = true;
}

void StrayFiles::note(Notice notice) {
  base::queue_log(notice.message);
  const MutexLock lock(mutex_);
  notices_.push_back(std::move(notice));
  if (notices_.size() > kMostStrayWarnings) notices_.pop_front();
}

void StrayFiles::check() {
  if (!moving_.try_lock()) return;
  const MutexLock moving(moving_, std::adopt_lock);
  guard_open_files();
  MutexLock lock(mutex_);
  std::deque<Notice> notices = notices_;
  std::map<std::string, Deadline> candidates = candidates_;
  {
    const MutexUnlock unlock(mutex_);
    const auto is_gone = [this](const std::string& path) {
      return files_.path_info(path).status().code() == Code::kNotFound;
    };
    std::erase_if(notices, [&](const Notice& notice) { return is_gone(notice.path); });
    std::erase_if(candidates,
                  [&](const auto& each) { return is_gone(candidate_path(directory_ + "/" + each.first)); });
  }
  notices_ = std::move(notices);
  candidates_ = std::move(candidates);
}

std::vector<std::string> StrayFiles::warnings() {
  std::vector<std::string> messages;
  const MutexLock lock(mutex_);
  for (const auto& [name, since] : candidates_) {
    if (messages.size() == kMostStrayWarnings || Clock::now() < since + kQuietCandidateTime) continue;
    const std::string path = directory_ + "/" + name;
    messages.push_back(path + " has not been adopted yet, and its content is in " + candidate_path(path) +
                       "; open the database to adopt it");
  }
  for (const Notice& notice : notices_) messages.push_back(notice.message);
  return messages;
}

}  // namespace dqlite::vfs
