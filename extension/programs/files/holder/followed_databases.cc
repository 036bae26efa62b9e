#include "extension/programs/files/holder/followed_databases.h"

#include <sys/inotify.h>

#include <algorithm>

namespace dqlite::launcher::files {
namespace {

using State = DatabaseReader::State;

constexpr uint64_t kBytesBetweenLooks = 1 << 20;
// So much may be read after the moment, and wait in memory.
constexpr uint64_t kMaxRestBytes = 16 << 20;
constexpr int kMomentAttempts = 20;
// Later attempts accept sizes from just after the moment. Otherwise two files that grow without a pause would block all responses.
constexpr int kExactSizeAttempts = 10;
constexpr std::chrono::seconds kEnableRetry{1};
// Overwriting the main file under a WAL that stays, and a journal_size_limit exactly at the end of a frame, may escape a reader.
constexpr std::chrono::hours kFullComparisonInterval{24};
// With a call every ten seconds, the largest store takes one day.
constexpr uint64_t kComparedBytesAtOnce = 4 << 20;

DatabaseReader::TakePage passing_pages_to(PageChanges& changes) {
  return std::bind_front(&PageChanges::set, &changes);
}

}  // namespace

// --- which databases are followed ---

// Returns nothing if the file cannot take this form.
std::optional<FollowedDatabases::Candidate> FollowedDatabases::examine(const std::string& key) const {
  // Other machines would keep an excluded WAL or journal, and SQLite would apply it to a newer main file.
  const bool is_selected =
      tree_.is_tracked(key) && tree_.is_tracked(key + "-wal") && tree_.is_tracked(key + "-journal");
  std::optional<Tree::Found> found =
      is_selected && !settings_.is_for_node(key) ? tree_.find(key) : std::nullopt;
  if (!found || !S_ISREG(found->info.st_mode)) return std::nullopt;

  const Result<Descriptor> main = found->place.open_file(found->info);
  if (!main.is_ok() || !read_main_header(*main)) return std::nullopt;
  return Candidate{found->info.st_ino, static_cast<uint64_t>(found->info.st_size)};
}

bool FollowedDatabases::is_small(const std::string& key) const {
  return std::ranges::all_of(database_files_of(key), [this](const std::string& member) {
    const std::optional<Tree::Found> found = tree_.find(member);
    return !found || static_cast<uint64_t>(found->info.st_size) <= settings_.large_bytes;
  });
}

// Returns the size that the other stored files leave for a database.
uint64_t FollowedDatabases::room_beside(const std::optional<Entry>& stored) const {
  const uint64_t own = stored ? stored->size : 0;
  const uint64_t total = writer_.limits().total_bytes;
  return std::min(std::min(own, total) + total - std::min(writer_.head().bytes, total),
                  writer_.limits().database_bytes);
}

FollowedDatabases::Followed& FollowedDatabases::add(const std::string& key, const Candidate& candidate,
                                                    const DatabaseSize& image, uint64_t max_bytes) {
  DatabaseReader::Settings settings{[this, key] { return tree_.locate(key); }, drain_, max_bytes,
                                    settings_.old_wal_age_per_byte};
  return followed_[key] = {
             .reader = std::make_unique<DatabaseReader>(std::move(settings), candidate.inode, image),
             .compare_at = Clock::now() + kFullComparisonInterval};
}

Status FollowedDatabases::open_pages(const std::string& key) {
  const Result<PageChanges*> changes = writer_.open_pages(key);
  if (!changes.is_ok()) followed_.erase(key);
  DQLITE_TRY(changes);

  followed_.at(key).changes = *changes;
  followed_.at(key).is_on_trial = false;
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

  const std::optional<Candidate> candidate = examine(key);
  if (!candidate) return false;

  add(key, *candidate, {stored->pages->page_size, stored->page_count()}, room_beside(stored));
  DQLITE_TRY(open_pages(key));
  return true;
}

Result<FollowedDatabases::Form> FollowedDatabases::maybe_follow(const std::string& key, Use use) {
  if (ordinary_.contains(key) && is_small(key)) return Form::kOrdinary;
  ordinary_.erase(key);

  const std::optional<Candidate> candidate = examine(key);
  if (!candidate) return Form::kOrdinary;

  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(key));
  const bool is_paged = stored && stored->is_paged();
  if (!is_paged && use == Use::kClosed && key != settings_.program_database) return Form::kOrdinary;
  if (candidate->bytes > room_beside(stored)) return Form::kTooLarge;

  Followed& followed = add(key, *candidate, {}, room_beside(stored));
  DatabaseReader& reader = *followed.reader;
  followed.is_on_trial = true;

  // An upload of a database has no lock, and stays an ordinary file.
  const bool was_in_use = reader.main_lock() != MainLock::kNone;
  reader.look();
  const bool is_usable =
      reader.state() == State::kAtCommit ||
      (reader.state() == State::kBusy && (was_in_use || reader.main_lock() != MainLock::kNone));
  if (is_usable && (is_paged || is_enabled())) {
    DQLITE_TRY(open_pages(key));
    return Form::kPaged;
  }

  const Form form = reader.is_too_large() ? Form::kTooLarge : Form::kOrdinary;
  followed_.erase(key);
  return form;
}

bool FollowedDatabases::make_ordinary(const std::string& key) {
  if (!followed_.contains(key) || !is_small(key)) return false;

  ordinary_.insert(key);
  return true;
}

bool FollowedDatabases::is_at_commit(const std::string& key) const {
  const auto found = followed_.find(key);
  return found != followed_.end() && found->second.reader->state() == State::kAtCommit;
}

void FollowedDatabases::stop_following(const std::string& key) {
  if (followed_.erase(key) != 0) writer_.close_pages(key);
}

std::vector<std::string> FollowedDatabases::lost_keys(bool has_program_ended) const {
  std::vector<std::string> keys;
  for (const auto& [key, followed] : followed_) {
    const State state = followed.reader->state();
    // A copy over a database makes it empty for a moment. A rollback of its creation does so for good.
    const bool is_other_file =
        state == State::kNoDatabase && (!watch_.is_being_written(key) || followed.reader->size().pages == 0);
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
    if (!open_files_.has_size(key)) other_events_++;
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

// A page that differs is explained by a new commit only if the next look finds it.
Status FollowedDatabases::compare_some(Deadline now) {
  uint64_t bytes_left = kComparedBytesAtOnce;
  for (auto& [key, followed] : followed_) {
    DatabaseReader& reader = *followed.reader;
    if (now < followed.compare_at || reader.state() != State::kAtCommit) continue;

    const uint64_t count = std::min(bytes_left / reader.size().page_size, reader.size().pages);
    std::vector<uint32_t> differing;
    DQLITE_TRY(reader.read_again(followed.compared_pages + 1, count,
                                 [&, &changes = *followed.changes](uint32_t number, ByteView page) {
                                   DQLITE_TRY_VALUE(const bool is_known, changes.has(number, page));
                                   if (!is_known) differing.push_back(number);
                                   return Status::ok();
                                 }));
    bytes_left -= count * reader.size().page_size;
    followed.compared_pages += count;
    if (followed.compared_pages >= reader.size().pages) {
      followed.compared_pages = 0;
      followed.compare_at = now + kFullComparisonInterval;
    }

    if (!differing.empty()) keep_up();
    if (!std::ranges::all_of(differing, std::bind_front(&DatabaseReader::is_unread, &reader)))
      reader.forget_image();
  }
  return Status::ok();
}

// --- a round ---

Status FollowedDatabases::read_ahead(bool may_program_write) {
  for (auto& [key, followed] : followed_) {
    DatabaseReader& reader = *followed.reader;
    followed.is_changed |= reader.unread_pages() != 0;

    // A writer may add pages faster than they are read. It would always outrun a reader that waited for the store.
    const uint64_t comparisons = reader.comparisons();
    for (uint64_t left = reader.unread_pages(); left > 0;) {
      if (reader.state() != State::kAtCommit || reader.comparisons() != comparisons) break;

      const uint64_t count = std::min(left, kBytesBetweenLooks / reader.size().page_size);
      DQLITE_TRY(reader.read_some(count, passing_pages_to(*followed.changes)));
      DQLITE_TRY(may_program_write ? writer_.maybe_spool(*followed.changes)
                                   : writer_.maybe_write_ahead(*followed.changes));
      writer_.note_progress(key);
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
    const bool needs_exact_sizes = open_files_.take_sizes() && attempt < kExactSizeAttempts;
    if (changed.empty() && !needs_exact_sizes) return {};

    // If only one database or growing file has changed, the last look at it is that moment.
    drain_();
    for (const auto& [key, followed] : followed_) {
      if (followed.reader->needs_look()) changed.insert(key);
    }
    const size_t growing = needs_exact_sizes ? open_files_.written_count() : 0;
    if (changed.size() + growing <= 1 && other_events_ == events) return {};
  }
  return changed;
}

Result<bool> FollowedDatabases::complete(const std::string& key, Followed& followed, const TakeEntry& take) {
  DatabaseReader& reader = *followed.reader;
  followed.is_changed |= reader.state() != State::kAtCommit || reader.unread_pages() != 0;
  if (!followed.is_changed) return true;
  if (reader.unread_pages() * reader.size().page_size > kMaxRestBytes) return false;

  DQLITE_TRY_VALUE(const bool is_whole, reader.read_rest(passing_pages_to(*followed.changes)));
  if (!is_whole) return false;

  std::optional<Entry> entry = reader.main_file_attributes();
  if (!entry) return false;

  entry->size = reader.size().bytes();
  DQLITE_TRY_VALUE(entry->pages, followed.changes->resize(reader.size()));
  take(key, std::move(*entry));
  followed.is_changed = false;
  return true;
}

Result<std::set<std::string>> FollowedDatabases::fix_moment(const TakeEntry& take) {
  if (followed_.empty() && open_files_.is_empty()) return std::set<std::string>();

  std::set<std::string> failed = find_moment();
  for (auto& [key, followed] : followed_) {
    DQLITE_TRY_VALUE(const bool is_complete, complete(key, followed, take));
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
