#include "extension/programs/run/files/followed_databases.h"

#include <sys/inotify.h>

#include <algorithm>

namespace dqlite::launcher::files {
namespace {

using State = DatabaseReader::State;

constexpr uint64_t kBytesBetweenLooks = 1 << 20;
// So much may be read after the moment, and wait in memory.
constexpr uint64_t kMaxRestBytes = 16 << 20;
constexpr int kMomentAttempts = 20;
constexpr std::chrono::seconds kEnableRetry{1};
// Overwriting the main file under a live WAL, and a journal_size_limit exactly at the end of a frame, may escape a reader.
constexpr std::chrono::hours kFullComparisonInterval{24};

DatabaseReader::TakePage passing_pages_to(PageChanges& changes) {
  return std::bind_front(&PageChanges::set, &changes);
}

}  // namespace

// --- which databases are followed ---

std::unique_ptr<DatabaseReader> FollowedDatabases::open_reader(const std::string& key,
                                                               const DatabaseSize& stored) const {
  // Other machines would keep an excluded WAL or journal, and SQLite would apply it to a newer main file.
  const bool is_selected =
      tree_.is_tracked(key) && tree_.is_tracked(key + "-wal") && tree_.is_tracked(key + "-journal");
  std::optional<Tree::Found> found =
      is_selected && !settings_.is_for_node(key) ? tree_.find(key) : std::nullopt;
  if (!found || !S_ISREG(found->info.st_mode)) return nullptr;

  Result<Descriptor> main = found->place.open_file(found->info);
  if (!main.is_ok() || !read_main_header(*main)) return nullptr;
  return std::make_unique<DatabaseReader>(std::move(found->place), std::move(*main), stored,
                                          writer_.limits().file_bytes, drain_);
}

Status FollowedDatabases::add(const std::string& key, std::unique_ptr<DatabaseReader> reader) {
  DQLITE_TRY_VALUE(PageChanges* const changes, writer_.open_pages(key));
  followed_[key] = {std::move(reader), changes, false, Clock::now() + kFullComparisonInterval};
  return Status::ok();
}

bool FollowedDatabases::is_enabled() {
  if (is_enabled_ || !settings_.enable || Clock::now() < enable_at_) return is_enabled_;

  is_enabled_ = settings_.enable().is_ok();
  enable_at_ = Clock::now() + kEnableRetry;
  return is_enabled_;
}

Result<bool> FollowedDatabases::resume(const std::string& key) {
  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(key));
  if (!stored || !stored->pages || !stored->is_valid()) return false;

  std::unique_ptr<DatabaseReader> reader = open_reader(key, {stored->pages->page_size, stored->page_count()});
  if (reader == nullptr) return false;

  DQLITE_TRY(add(key, std::move(reader)));
  return true;
}

Result<bool> FollowedDatabases::maybe_follow(const std::string& key, bool is_large_and_open) {
  std::unique_ptr<DatabaseReader> opened = open_reader(key, {});
  if (opened == nullptr) return false;

  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(key));
  const bool is_paged = stored && stored->is_paged();
  if (!is_paged && !is_large_and_open && key != settings_.program_database) return false;

  DatabaseReader& reader = *opened;
  DQLITE_TRY(add(key, std::move(opened)));

  // An upload of a database has no lock, nor has a database with the hot journal of a killed writer. Both stay ordinary files.
  const bool is_in_use = main_lock_of(reader.main_file()) != MainLock::kNone;
  followed_.at(key).is_on_trial = true;
  reader.look();
  followed_.at(key).is_on_trial = false;
  const bool is_usable =
      reader.state() == State::kAtCommit ||
      (reader.state() == State::kBusy && (is_in_use || main_lock_of(reader.main_file()) != MainLock::kNone));
  if (is_usable && (is_paged || is_enabled())) return true;

  stop_following(key);
  return false;
}

void FollowedDatabases::stop_following(const std::string& key) {
  if (followed_.erase(key) != 0) writer_.close_pages(key);
}

std::vector<std::string> FollowedDatabases::lost_keys(bool has_program_ended) const {
  std::vector<std::string> keys;
  for (const auto& [key, followed] : followed_) {
    const State state = followed.reader->state();
    const bool is_other_file = state == State::kNoDatabase && !watch_.is_being_written(key);
    if (state == State::kLost || is_other_file || (has_program_ended && state != State::kAtCommit))
      keys.push_back(key);
  }
  return keys;
}

// --- between the rounds ---

bool FollowedDatabases::note_event(const std::string& key, uint32_t mask) {
  const bool is_file = (mask & IN_ISDIR) == 0;
  const auto found = is_file && !followed_.empty() ? followed_.find(main_file_of(key)) : followed_.end();
  if (found == followed_.end()) {
    other_events_++;
    return false;
  }

  found->second.reader->note_event(std::string_view(key).substr(found->first.size()), mask);
  found->second.is_changed |= key == found->first;  // for its attributes
  return !found->second.is_on_trial;
}

// Returns the keys of the databases that have changed.
std::set<std::string> FollowedDatabases::look_at_all() {
  std::set<std::string> changed;
  for (auto& [key, followed] : followed_) {
    if (!followed.reader->needs_look() || !followed.reader->look()) continue;

    followed.is_changed = true;
    changed.insert(key);
  }
  return changed;
}

void FollowedDatabases::keep_up() {
  drain_();
  look_at_all();
}

bool FollowedDatabases::has_changes() const {
  return std::ranges::any_of(followed_, [](const auto& each) {
    const DatabaseReader& reader = *each.second.reader;
    return each.second.is_changed || reader.needs_look() || reader.unread_pages() != 0;
  });
}

void FollowedDatabases::review(Deadline now) {
  for (auto& [key, followed] : followed_) {
    if (now < followed.compare_at) continue;

    followed.reader->forget_image();
    followed.compare_at = now + kFullComparisonInterval;
  }
}

// --- a round ---

Status FollowedDatabases::read_ahead() {
  for (auto& [key, followed] : followed_) {
    DatabaseReader& reader = *followed.reader;
    followed.is_changed |= reader.unread_pages() != 0;

    // A writer may add pages faster than they are stored.
    const uint64_t comparisons = reader.comparisons();
    for (uint64_t left = reader.unread_pages(); left > 0;) {
      if (reader.state() != State::kAtCommit || reader.comparisons() != comparisons) break;

      const uint64_t count = std::min(left, kBytesBetweenLooks / reader.size().page_size);
      DQLITE_TRY(reader.read_some(count, passing_pages_to(*followed.changes)));
      DQLITE_TRY(writer_.maybe_write_ahead(*followed.changes));
      left -= count;
      if (left > 0) keep_up();
    }
  }
  return Status::ok();
}

// Returns nothing if the last looks and the last drain show one moment, and otherwise the keys of the databases that keep changing.
std::set<std::string> FollowedDatabases::find_moment() {
  std::set<std::string> changed;
  for (int attempt = 0; attempt < kMomentAttempts; attempt++) {
    // Without a new commit, the drain is that moment.
    drain_();
    const uint64_t events = other_events_;
    changed = look_at_all();
    if (changed.empty()) return {};

    // If only one database has changed, the last look at it is that moment.
    drain_();
    for (const auto& [key, followed] : followed_) {
      if (followed.reader->needs_look()) changed.insert(key);
    }
    if (changed.size() == 1 && other_events_ == events) return {};
  }
  return changed;
}

Result<bool> FollowedDatabases::complete(const std::string& key, Followed& followed, Batch& batch) {
  DatabaseReader& reader = *followed.reader;
  followed.is_changed |= reader.state() != State::kAtCommit || reader.unread_pages() != 0;
  if (!followed.is_changed) return true;
  if (reader.unread_pages() * reader.size().page_size > kMaxRestBytes) return false;

  DQLITE_TRY_VALUE(const bool is_whole, reader.read_rest(passing_pages_to(*followed.changes)));
  if (!is_whole) return false;

  FileInfo info{};
  if (::fstat(reader.main_file().get(), &info) != 0) return failed_to("examine", tree_.path_of(key));

  Entry entry = attributes_of(info);
  entry.size = reader.size().bytes();
  DQLITE_TRY_VALUE(entry.pages, followed.changes->resize(reader.size()));
  batch[key] = std::move(entry);
  followed.is_changed = false;
  return true;
}

Result<std::set<std::string>> FollowedDatabases::fix_moment(Batch& batch) {
  if (followed_.empty()) return std::set<std::string>();

  std::set<std::string> failed = find_moment();
  for (auto& [key, followed] : followed_) {
    DQLITE_TRY_VALUE(const bool is_complete, complete(key, followed, batch));
    if (!is_complete) failed.insert(key);
  }
  return failed;
}

std::vector<std::string> FollowedDatabases::with_rollback_journal() const {
  std::vector<std::string> keys;
  for (const auto& [key, followed] : followed_) {
    if (followed.reader->has_rollback_journal() && followed.reader->size().bytes() > settings_.large_bytes)
      keys.push_back(key);
  }
  return keys;
}

uint64_t FollowedDatabases::comparisons() const {
  uint64_t count = 0;
  for (const auto& [key, followed] : followed_) count += followed.reader->comparisons();
  return count;
}

}  // namespace dqlite::launcher::files
