#include "vfs/replica/stray_files.h"

#include <sys/stat.h>

#include <algorithm>
#include <climits>
#include <cstring>
#include <mutex>
#include <set>
#include <string_view>
#include <utility>

#include "codec/base/io/database_path.h"
#include "codec/base/io/node_names.h"
#include "codec/base/log/check_evidence.h"
#include "codec/base/log/log_queue.h"
#include "codec/base/text/quoting.h"
#include "codec/checksum.h"
#include "codec/command.h"
#include "vfs/file/file_header.h"
#include "vfs/file/move_aside.h"

namespace dqlite::vfs {
namespace {

// Most candidates wait only from a CREATE to the next entry, and need no warning.
constexpr std::chrono::seconds kQuietCandidateTime{10};

constexpr const char* kEndOfWarning = "; this warning ends when the file leaves the node's directory";

// Returns the end of a warning. A file without tables gets no command, because that would erase the database.
std::string advice_to_replace(Files& files, const std::string& path, const std::string& aside) {
  const Result<uint32_t> mode = files.mode_at(aside);
  if (!mode.is_ok() || !S_ISREG(*mode)) return kEndOfWarning;

  const Result<bool> has_rows = has_schema_rows(files, aside);
  if (!has_rows.is_ok()) return kEndOfWarning;
  if (!*has_rows && !is_occupied(files, aside + "-wal"))
    return std::string("; it has no tables") + kEndOfWarning;

  // A program that runs before each start may have created tables in the node's empty file, which was then moved, too.
  if (aside.starts_with(path + base::kChangedSuffix) &&
      files.path_info(path + base::kChangedSuffix + "2").is_ok())
    return std::string("; compare the changed files before you give one to dqlite-ctl restore") +
           kEndOfWarning;

  return formatted("{}; to replace the cluster's database with it, run: dqlite-ctl restore {} --database {}",
                   kEndOfWarning, base::shell_word(aside), base::shell_word(path));
}

// Returns the end of a warning about a name that the cluster does not have.
std::string advice_to_create(const std::string& path, const std::string& aside) {
  return formatted("{}; to make it a database of the cluster, run: dqlite-ctl restore {} --database {}",
                   kEndOfWarning, base::shell_word(aside), base::shell_word(path));
}

}  // namespace

std::string candidate_path(const std::string& path) {
  return path + base::kCandidateSuffix;
}

Status check_adoptable_name(const std::string& name) {
  constexpr size_t kLongestAdoptedName =
      NAME_MAX - std::string_view(base::kCandidateSuffix).size() - std::string_view("-journal").size();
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

bool has_other_names(const std::string& path) {
  struct stat found {};
  return ::stat(path.c_str(), &found) == 0 && found.st_nlink > 1;
}

Status StrayFiles::load(CompleteWrite complete_write) {
  complete_write_ = std::move(complete_write);

  std::set<std::string> prefixes;
  for (const SharedDatabase& database : catalog_.list().databases) {
    if (codec::is_in_subdirectory(database->name()))
      prefixes.insert(base::split_path(database->name()).directory + "/");
  }
  // In a directory that cannot be listed, an open still finds the candidate of its database.
  for (const std::string& prefix : prefixes) (void)load_directory(prefix);

  const Status loaded = load_directory("");
  return loaded.code() == Code::kRefused ? Status::ok() : loaded;
}

Status StrayFiles::load_directory(const std::string& prefix) {
  DQLITE_TRY_VALUE(const std::vector<std::string> entries,
                   files_.list(base::split_path(directory_ + "/" + prefix).directory));
  for (const std::string& entry : entries) {
    const std::string name = prefix + entry;
    if (name.ends_with(base::kCandidateSuffix))
      resume(name.substr(0, name.size() - std::string_view(base::kCandidateSuffix).size()));

    const std::string former = base::name_before_move(name);
    if (former.empty() || catalog_.find_name(name) != nullptr) continue;

    const std::string path = directory_ + "/" + former;
    const std::string aside = directory_ + "/" + name;
    std::string message = aside + " was moved aside, and is not replicated";
    message += catalog_.find_name(former) != nullptr ? advice_to_replace(files_, path, aside)
                                                     : advice_to_create(path, aside);
    notices_.remember(aside, std::move(message));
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
  cancel_completion(name);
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
  DQLITE_TRY(files_.sync_directory(base::split_path(path).directory));
  Status moved = move_side_files(files_, path, candidate);
  if (!moved && move_side_files(files_, candidate, path)) (void)files_.rename_new(candidate, path);
  return moved;
}

Status StrayFiles::move_aside(const std::string& from, const std::string& path) {
  DQLITE_TRY_VALUE(const std::string aside, vfs::move_aside(files_, from, path + base::kAsideSuffix));
  for (const char* suffix : {"", "-wal", "-journal"}) {
    if (!files_.path_info(aside + suffix)) continue;
    std::string message =
        path + suffix + " did not belong to the cluster's database of that name, and was moved to ";
    message += aside + suffix + advice_to_replace(files_, path, aside);
    notices_.announce(path, aside + suffix, message);
    break;
  }
  return Status::ok();
}

void StrayFiles::dispose_of_candidates() {
  if (!has_candidates_) return;
  const MutexLock moving(moving_);
  MutexLock lock(mutex_);
  for (auto [name, candidate] : std::map(candidates_)) {
    if (candidate.first_state) continue;
    {
      const MutexUnlock unlock(mutex_);
      const SharedDatabase database = catalog_.find_name(name);
      const CommitMark state = database != nullptr ? database->committed().mark : CommitMark();
      if (state.page_count == 0) continue;

      const bool is_large = state.page_count > kMaxSmallCandidatePages || completing_.contains(name) ||
                            has_unfinished_write(candidate_path(directory_ + "/" + name));
      if (is_large && worker_.try_start().is_ok()) {
        candidate.first_state = state;
        candidate.checkpoint_limit = database->limit_checkpoints(state.index);
      } else {
        dispose_of_candidate(name, open_if_same(name, state));
      }
    }

    if (candidate.first_state) {
      candidates_[name] = candidate;
      worker_.wake();
    } else {
      candidates_.erase(name);
    }
  }
  has_candidates_ =
      std::ranges::any_of(candidates_, [](const auto& each) { return !each.second.first_state; });
}

void StrayFiles::await_disposal(const std::string& name) {
  dispose_of_candidates();
  if (first_state_of(name)) dispose_of_large_candidate(name);
}

std::optional<CommitMark> StrayFiles::first_state_of(const std::string& name) {
  const MutexLock lock(mutex_);
  const auto found = candidates_.find(name);
  return found == candidates_.end() ? std::nullopt : found->second.first_state;
}

bool StrayFiles::has_unfinished_write(const std::string& path) {
  return complete_write_ && (is_occupied(files_, path + "-wal") || is_occupied(files_, path + "-journal"));
}

// SQLite finds a -wal and a -journal by their names, so no file of this database may move meanwhile.
void StrayFiles::complete_write(const std::string& name, const Cancel& is_cancelled) {
  std::string path = directory_ + "/" + name;
  const std::atomic<bool>* must_move = nullptr;
  {
    const MutexLock moving(moving_);
    while (completing_.contains(name)) completed_.wait(moving_);

    // The node's own file gets content only after its database has an ID.
    const bool has_content = is_occupied(files_, path);
    const SharedDatabase database = catalog_.find_name(name);
    if (!has_content || (database != nullptr && database->id() != 0)) path = candidate_path(path);
    if (!has_unfinished_write(path)) return;
    must_move = &completing_[name];
  }

  struct Completion {
    ~Completion() {
      const MutexLock moving(strays.moving_);
      strays.completing_.erase(name);
      strays.completed_.notify_all();
    }
    StrayFiles& strays;
    const std::string& name;
  } completion{*this, name};
  (void)complete_write_(path, [&] { return must_move->load() || is_cancelled(); });
}

// The integrity check of a large file takes minutes, for which the applier must not wait.
void StrayFiles::cancel_completion(const std::string& name) {
  while (completing_.contains(name)) {
    completing_[name] = true;
    completed_.wait(moving_);
  }
}

Deadline StrayFiles::dispose_of_large_candidates() {
  std::vector<std::string> names;
  {
    const MutexLock lock(mutex_);
    for (const auto& [name, candidate] : candidates_) names.push_back(name);
  }
  for (const std::string& name : names) dispose_of_large_candidate(name);
  return base::Worker::kWhenWoken;
}

void StrayFiles::dispose_of_large_candidate(const std::string& name) {
  const MutexLock comparing(comparing_);
  const std::optional<CommitMark> state = first_state_of(name);
  if (!state) return;

  // A drop may move the candidate aside meanwhile, and another file may become the candidate.
  const auto is_cancelled = [&] {
    const std::optional<CommitMark> present = first_state_of(name);
    return worker_.is_stopping() || !present || present->index != state->index;
  };
  if (!is_cancelled()) complete_write(name, is_cancelled);
  Result<std::unique_ptr<DatabaseFile>> same = open_if_same(name, *state, is_cancelled);
  const MutexLock moving(moving_);
  if (is_cancelled()) {
    if (same.is_ok()) same->reset();
    return guard_open_files();  // the comparison has released its locks
  }

  dispose_of_candidate(name, std::move(same));
  const MutexLock lock(mutex_);
  candidates_.erase(name);
}

void StrayFiles::dispose_of_candidate(const std::string& name, Result<std::unique_ptr<DatabaseFile>> same) {
  const bool is_removed = same.is_ok() && remove_candidate(name, **same).is_ok();
  if (same.is_ok()) same->reset();  // releases its locks
  if (!is_removed) move_candidate_aside(name);
  guard_open_files();
}

Status StrayFiles::release_candidate(const std::string& name, const CheckpointRecord& state) {
  const std::string path = directory_ + "/" + name;
  const std::string candidate = candidate_path(path);
  const MutexLock moving(moving_);

  // A program that had the file open could write between the end of the comparison's locks and the caller's.
  DQLITE_TRY_VALUE(const std::shared_ptr<DataFile> file, files_.open_database(candidate, false));
  guard_open_files();
  if (std::ranges::contains(open_files_, file) || has_other_names(candidate))
    return {Code::kBusy, "it has another user or name"};

  CommitMark mark;
  mark.page_count = state.page_count;
  mark.checksum = state.checksum;
  DQLITE_TRY_VALUE(const std::unique_ptr<DatabaseFile> same, open_if_same(name, mark));
  if (same->is_open_elsewhere()) return {Code::kBusy, "it has another user"};

  // DatabaseFile::take passes the owner and the mode of the empty file on.
  DQLITE_TRY(files_.copy_owner(candidate, path));
  for (const char* suffix : kSideFiles) DQLITE_TRY(files_.remove(candidate + suffix));
  return Status::ok();
}

void StrayFiles::move_candidate_aside(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const std::string candidate = candidate_path(path);
  const Status moved = files_.path_info(candidate) ? move_aside(candidate, path) : Status::ok();
  if (moved) return;
  notices_.announce(path, candidate,
                    formatted("cannot move {} aside: {}; move that file away, because an open imports it if "
                              "the database does not exist",
                              candidate, moved.message()));
}

void StrayFiles::give_up(const std::string& name) {
  const MutexLock moving(moving_);
  cancel_completion(name);
  move_candidate_aside(name);
  if (!first_state_of(name)) return;

  const MutexLock lock(mutex_);
  candidates_.erase(name);
}

Status StrayFiles::keep_unlisted(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const MutexLock moving(moving_);
  if (!is_occupied(files_, path)) return Status::ok();
  DQLITE_TRY_VALUE(const std::string aside, vfs::move_aside(files_, path, path + base::kAsideSuffix));
  notices_.announce(
      path, aside,
      formatted(
          "{} was moved to {}, because another member neither has that database nor a record of its drop{}",
          path, aside, advice_to_create(path, aside)));
  return Status::ok();
}

void StrayFiles::keep_dropped(const std::string& name) {
  const std::string path = directory_ + "/" + name;
  const MutexLock moving(moving_);
  const Result<std::string> aside = vfs::move_aside(files_, path, path + base::kAsideSuffix);
  if (!aside) return base::queue_log(aside.status().message());
  notices_.announce(
      path, *aside,
      name +
          " was dropped because its file was deleted on a member with on_delete=drop; its last checkpoint is in " +
          *aside + advice_to_create(path, *aside));
}

// A large candidate that awaits its comparison belongs to a database that exists.
void StrayFiles::give_up_all() {
  dispose_of_candidates();
  std::vector<std::string> names;
  {
    const MutexLock lock(mutex_);
    for (const auto& [name, candidate] : candidates_) {
      if (!candidate.first_state) names.push_back(name);
    }
    for (const std::string& name : names) candidates_.erase(name);
  }
  for (const std::string& name : names) give_up(name);
}

Result<std::unique_ptr<DatabaseFile>> StrayFiles::open_if_same(const std::string& name,
                                                               const CommitMark& state,
                                                               const Cancel& is_cancelled) {
  DQLITE_TRY_VALUE(
      std::unique_ptr<DatabaseFile> file,
      DatabaseFile::open_unrecorded(files_, directory_, node_directory_, candidate_path(name), false));
  DQLITE_TRY(file->lock_found());
  if (file->found().page_count != state.page_count) return Status(Code::kRefused, "it has another size");

  uint64_t checksum = 0;
  DQLITE_TRY(file->read_found([&](uint32_t number, const Bytes& page) {
    checksum ^= codec::page_hash(number, page);
    return number % kMaxSmallCandidatePages == 0 && is_cancelled() ? interrupted() : Status::ok();
  }));
  if (checksum != state.checksum) return Status(Code::kRefused, "it has other pages");
  return file;
}

// The removal is durable, because a candidate that came back after a drop would be adopted again.
Status StrayFiles::remove_candidate(const std::string& name, const DatabaseFile& file) {
  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(file.path() == candidate_path(directory_ + "/" + name)));

  // Best effort: the file may belong to another user.
  (void)files_.copy_owner(file.path(), directory_ + "/" + name);
  for (const char* suffix : kSideFiles) DQLITE_TRY(files_.remove(file.path() + suffix));
  DQLITE_TRY(files_.remove(file.path()));
  return files_.sync_directory(base::split_path(file.path()).directory);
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
  candidates_[name] = {Clock::now()};
  has_candidates_ = true;
}

void StrayFiles::check() {
  if (!moving_.try_lock()) return;
  const MutexLock moving(moving_, std::adopt_lock);
  guard_open_files();
  notices_.forget_deleted();

  MutexLock lock(mutex_);
  std::map<std::string, Candidate> candidates = candidates_;
  {
    const MutexUnlock unlock(mutex_);
    std::erase_if(candidates, [this](const auto& each) {
      return files_.path_info(candidate_path(directory_ + "/" + each.first)).status().code() ==
             Code::kNotFound;
    });
  }
  candidates_ = std::move(candidates);
}

std::vector<std::string> StrayFiles::warnings() {
  std::vector<std::string> messages;
  const MutexLock lock(mutex_);
  for (const auto& [name, candidate] : candidates_) {
    const bool is_quiet = candidate.first_state || Clock::now() < candidate.since + kQuietCandidateTime;
    if (messages.size() == kMostStrayWarnings || is_quiet) continue;
    const std::string path = directory_ + "/" + name;
    messages.push_back(path + " has not been imported yet, and its content is in " + candidate_path(path) +
                       "; open the database to import it");
  }

  notices_.append_to(messages);
  return messages;
}

}  // namespace dqlite::vfs
