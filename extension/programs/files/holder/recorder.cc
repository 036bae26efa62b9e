#include "extension/programs/files/holder/recorder.h"

#include <poll.h>
#include <sys/inotify.h>

#include <algorithm>

#include "codec/base/io/file_use.h"
#include "codec/base/io/node_files.h"

namespace dqlite::launcher::files {
namespace {

// The kernel queues an event just after its change is visible. A round without any event is right in spite of that, so the first
// rounds wait for one. Later rounds accept events of other keys, because a busy program always changes some file.
constexpr int kSilentRounds = 3;
// A larger file that is mapped for writing is marked once it is written, because comparing it would delay each response.
constexpr off_t kMaxPolledBytes = 64 << 10;

using Action = FileStates::Action;
using Form = FollowedDatabases::Form;
using Use = FollowedDatabases::Use;

// truncate() and utimensat() cause the event of a write, but none of a close.
bool may_have_writer(const Place& place) {
  FileInfo info{};
  const Result<Descriptor> file = place.open_file(info);
  return !file.is_ok() || base::writing_opens_of(file->get()) != base::FileUse::kUnused;
}

}  // namespace

// `to_read` is the current round's changes if that round can still read them, and otherwise `changes_`.
void Recorder::handle(const std::string& key, Event event, Changes& to_read) {
  const FileState before = states_.at(key).state;
  const auto [after, action] = states_.handle(key, event);

  const auto has_left = [before, now = after](FileStateSet states) {
    return states.contains(before) && !states.contains(now);
  };
  if (has_left(FileStates::kFollowed)) databases_.stop_following(key);
  if (has_left(FileStates::kHolds)) held_.note_released(key);

  if (action >= Action::kReadKey) to_read.keys.insert(key);
  if (action >= Action::kReadWithSideFiles) {
    for (const std::string& member : database_files_of(key)) to_read.keys.insert(member);
  }
  if (action == Action::kScanTree) to_read.trees.insert(key + "/");
}

void Recorder::drain() {
  const size_t overflows = watch_.overflows();
  watch_.drain(changes_, [this](const std::string& key, uint32_t mask) {
    open_files_.note_event(key, mask);
    if ((mask & IN_MODIFY) != 0) must_publish_ |= mounted_.note_write(key);
    return databases_.note_event(key, mask);
  });
  if (watch_.overflows() == overflows) return;

  open_files_.forget_all();
  must_publish_ |= mounted_.find_writes();
}

// Watches a tree, and adds the keys that it has on the disk or in the store.
Status Recorder::scan(const std::string& prefix, std::set<std::string>& keys) {
  const auto add = [&keys](const std::string& key) { keys.insert(key); };
  const auto hold = [this](const std::string& key) { hold_back(key, Cause::kUnreadable, Event::kHoldTree); };
  DQLITE_TRY(watch_.watch(prefix, {.key = add, .unreadable = hold, .excluded = add}));
  return store_.list(prefix, [&add](const std::string& key, const std::optional<Entry>&) { add(key); });
}

Status Recorder::load_last_run() {
  DQLITE_TRY_VALUE(const StoredMarks stored, read_marks(store_));
  for (const auto& [key, mark] : stored.marks) {
    if (mark.cause == Cause::kOutsideLink) links_.note_marked_link(key, mark.detail);
  }

  // The caller is told only of later mounts.
  DQLITE_TRY(tree_.check_mounts());
  DQLITE_TRY(mounted_.begin(watch_, stored.marks));
  DQLITE_TRY(reader_.load());
  return held_.load();
}

// The events since the comparison are mostly those of the update that has followed it, so they are no changes by themselves. The
// comparison also keeps unknown directories with excluded content, which the store lacks.
Status Recorder::begin(const std::set<std::string>& kept, Changes unverified) {
  watch_.drain(unverified);
  DQLITE_TRY(load_last_run());
  changes_.keys = kept;

  for (const std::string& prefix : unverified.trees) DQLITE_TRY(scan(prefix, unverified.keys));
  for (const std::string& key : unverified.keys) {
    if (!tree_.is_tracked(key) && !tree_.is_stored_empty(key)) continue;

    // The watch must precede the comparison, or a write between the two would be missed.
    if (const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt)
      DQLITE_TRY(watch_.watch_hard_link(key, found->info));
    if (tree_.is_stored_empty(key) || !is_as_compared(key)) changes_.keys.insert(key);
  }
  changes_.keys.merge(watch_.find_other_names());

  // The comparison skips excluded directories, so one may be gone with its parent.
  if (tree_.selection().has_exclusions()) {
    DQLITE_TRY(store_.list_directories([this](const std::string& key, const std::optional<Entry>&) {
      if (tree_.is_stored_empty(key)) changes_.keys.insert(key);
    }));
  }
  return resume_databases();
}

// A database that may differ from the store is compared in the first round instead.
Status Recorder::resume_databases() {
  DQLITE_TRY_VALUE(const std::set<std::string> keys, store_.paged_keys());
  for (const std::string& key : keys) {
    if (!tree_.is_tracked(key) || held_.covers(key) || main_file_of(key) != key) continue;

    const std::array<std::string, 4> members = database_files_of(key);
    const bool may_differ = std::ranges::any_of(
        members, [this](const std::string& each) { return changes_.keys.contains(each); });
    DQLITE_TRY_VALUE(const bool is_resumed, may_differ ? Result<bool>(false) : databases_.resume(key));
    if (is_resumed) {
      handle(key, Event::kResumed, changes_);
    } else {
      changes_.keys.insert(members.begin(), members.end());
    }
  }

  // The program's database may have been stored before it took that form.
  const std::string& own = databases_.settings().program_database;
  if (!own.empty() && !databases_.covers(own) && tree_.is_tracked(own) && tree_.find(own)) read_again(own);
  return Status::ok();
}

bool Recorder::is_as_compared(const std::string& key) {
  const Result<std::optional<AppliedVersion>> applied = applied_.find(key);
  const std::optional<Tree::Found> found = tree_.find(key);
  if (!applied.is_ok()) return false;
  if (!found) return !*applied;

  if (S_ISLNK(found->info.st_mode)) links_.note_symbolic_link(key);
  if (*applied)
    return (*applied)->signature == (S_ISDIR(found->info.st_mode) ? 0 : signature_of(found->info));

  // The comparison has left this database, because the node may still import it.
  const std::optional<std::string> database = tree_.plain_database_of(key);
  if (!database || !S_ISREG(found->info.st_mode) || database == databases_.settings().program_database)
    return false;

  const Result<std::optional<Entry>> stored = store_.find(*database);
  if (!stored.is_ok() || *stored) return false;

  hold_back(main_file_of(key), Cause::kLocalDatabase, Event::kHoldFile);
  return true;
}

Status Recorder::begin_with_own_files() {
  DQLITE_TRY(load_last_run());
  for (const Root& root : tree_.selection().roots()) changes_.trees.insert(root.prefix);
  DQLITE_TRY(applied_.check_mounts(tree_));
  DQLITE_TRY(applied_.forget_files());
  return store_.list(
      "", [this](const std::string& key, const std::optional<Entry>&) { changes_.keys.insert(key); });
}

void Recorder::close_files() {
  has_program_ended_ = true;
  notice_changes();
  changes_.keys.merge(open_files_.take_unverified(Deadline::max()));
  changes_.keys.merge(watch_.take_written());
  set_mapped({});
  review();
}

void Recorder::set_mapped(const std::set<std::string>& keys) {
  for (const std::string& key : std::exchange(mapped_, keys)) {
    if (keys.contains(key)) continue;

    open_files_.forget(key);  // so that all of it is read
    read_again(key);
  }
  poll();
}

void Recorder::set_other_marks(const Marks& marks) {
  must_publish_ |= std::exchange(other_marks_, marks) != marks;
}

// Notices the changes that cause no event.
void Recorder::poll() {
  std::set<std::string> large;
  small_mapped_.clear();
  has_unwritten_mapping_ = false;
  for (const std::string& key : mapped_) {
    if (tree_.is_mounted_file(key)) {
      must_publish_ |= mounted_.note_write(key);
      continue;
    }

    const std::optional<Tree::Found> found = tree_.find(key);
    if (!found) continue;

    if (found->info.st_size <= kMaxPolledBytes) {
      small_mapped_.insert(key);
    } else if (held_.may_be_written_through_mapping(*found)) {
      large.insert(key);
    } else {
      has_unwritten_mapping_ = true;
    }
  }
  changes_.keys.insert(small_mapped_.begin(), small_mapped_.end());
  must_publish_ |= held_.set_mapped(large);

  links_.poll();
  must_publish_ |= held_.set_links(links_.data_links());
}

Status Recorder::mark_start(uint64_t lineage) {
  DQLITE_TRY_VALUE(const StoreHistory history, StoreHistory::of_run(store_, writer_.head(), lineage));
  const auto list_watched = [this](const RunMarker::TakeDirectory& take) {
    watch_.list_directories(take);
    return Status::ok();
  };
  DQLITE_TRY_VALUE(const RunMarker marker, RunMarker::of_start(tree_, history, list_watched));
  return RunRecord(applied_).set_marker(marker);
}

Status Recorder::flush(Deadline deadline) {
  const int64_t flushed_ns = file_clock_ns() - event_delay_.count();
  notice_changes();
  if (needs_polling()) poll();
  if (!has_changes()) return Status::ok();

  for (int round = 0;; round++) {
    DQLITE_TRY_VALUE(const bool is_consistent, read_round(round < kSilentRounds));
    if (is_consistent) return publish(flushed_ns);
    if (round < kSilentRounds) continue;

    // The end of a transaction may cause no event, so the wait for one is limited to a millisecond.
    const bool awaits_database = databases_.covers(unstable_key_);
    if (Clock::now() < deadline) {
      if (pollfd events{watch_.descriptor(), POLLIN, 0}; awaits_database) ::poll(&events, 1, 1);
      continue;
    }
    if (awaits_database)
      return {
          Code::kTimeout,
          "cannot store " + tree_.path_of(unstable_key_) +
              ": it is in a transaction, awaits its recovery after a crash, or changes faster than it can be read; "
              "open it with SQLite to recover it, and prefer PRAGMA journal_mode = WAL without locking_mode = EXCLUSIVE"};
    return {
        Code::kTimeout,
        "cannot store " + tree_.path_of(unstable_key_) +
            ": it changes faster than it can be read; if it is a log or a cache, leave it out with --files-exclude"};
  }
}

// True if a change of the key does not affect the batch.
bool Recorder::is_left_out(const std::string& key) const {
  // A directory may be excluded because it comes and goes faster than it can be read.
  return tree_.is_stored_empty(key) || held_.covers(key);
}

// Returns true if the batch is a state that the directories had.
Result<bool> Recorder::read_round(bool wants_silence) {
  for (const std::string& key : databases_.lost_keys(has_program_ended_))
    handle(key, Event::kFollowEnded, changes_);
  DQLITE_TRY(databases_.read_ahead(has_published_));

  // A smaller file may grow during a round only after kSilentRounds inconsistent rounds. One chunk is read faster than a round begins.
  const PageSettings& settings = databases_.settings();
  open_files_.begin_round({.min_bytes = wants_silence ? settings.large_bytes : kChunkBytes,
                           .large_bytes = settings.large_bytes,
                           .whole_read_spacing = settings.whole_read_spacing});
  const auto take_commit = std::bind_front(&ContentReader::note_entry, &reader_);
  DQLITE_TRY_VALUE(std::set<std::string> unstable, databases_.fix_moment(take_commit));

  Changes taken = std::exchange(changes_, {});
  has_new_file_ = false;
  Status outcome = read_changes(taken);
  if (!outcome.is_ok()) {
    // No further event may come for these keys, so the next round must take them again.
    changes_.keys.merge(taken.keys);
    changes_.trees.merge(taken.trees);
    return outcome;
  }

  notice_changes();
  const bool has_consistent_files = is_consistent(taken, wants_silence);
  if (has_consistent_files && unstable.empty()) return true;

  if (!unstable.empty()) unstable_key_ = *unstable.begin();
  for (const std::string& key : changes_.keys) {
    if (!taken.keys.contains(key) || !open_files_.is_large(key) || !watch_.is_being_written(key)) continue;

    // Only the second read of a file can show that it has only grown.
    has_new_file_ |= open_files_.is_first_read(key);
    if (!open_files_.is_first_read(key) && !open_files_.has_only_grown(key)) unstable.insert(key);
  }
  hold_back_unstable_files(std::move(unstable));
  return false;
}

bool Recorder::is_consistent(const Changes& taken, bool wants_silence) {
  // A scan may have found files that were written after the sizes were taken.
  const auto is_harmless = [&](const std::string& key) {
    return is_left_out(key) || (taken.trees.empty() && open_files_.has_only_grown(key));
  };
  if (changes_.trees.empty() && std::ranges::all_of(changes_.keys, is_harmless)) return true;

  const auto changed = std::ranges::find_if(
      changes_.keys, [&](const std::string& key) { return taken.keys.contains(key) && !is_harmless(key); });
  unstable_key_ = changed != changes_.keys.end()
                      ? *changed
                      : *(changes_.keys.empty() ? changes_.trees : changes_.keys).begin();
  return !wants_silence && changed == changes_.keys.end() && changes_.trees.empty() && taken.trees.empty();
}

// Adds the keys below the changed trees. A directory stays held back only if the scan fails again.
Status Recorder::scan_trees(Changes& taken) {
  for (const std::string& key : taken.keys) {
    if (states_.at(key).state == FileState::kHeldTree) handle(key, Event::kReleased, taken);
  }

  // A deleted file is no longer in its directory, so the keys also come from the states and from the store.
  for (const std::string& prefix : taken.trees) {
    for (const std::string& key : states_.keys_below(prefix)) handle(key, Event::kTreeChanged, taken);
    DQLITE_TRY(scan(prefix, taken.keys));
  }
  return Status::ok();
}

Status Recorder::read_changes(Changes& taken) {
  if (taken.empty()) return Status::ok();

  DQLITE_TRY(tree_.check_in_place());
  DQLITE_TRY(scan_trees(taken));
  DQLITE_TRY(tree_.refresh_databases());
  if (!taken.trees.empty()) DQLITE_TRY(check_volume(taken.keys));

  DQLITE_TRY(review_held_files(taken));
  for (const std::string& key : taken.keys) {
    if (!held_.covers(key)) DQLITE_TRY(read_key(key));
    notice_changes();  // so that the kernel's queue does not overflow
  }

  // These names may have changed together with one that was read, so the round must not count.
  for (const std::string& key : watch_.find_other_names()) {
    taken.keys.insert(key);
    changes_.keys.insert(key);
  }
  return Status::ok();
}

// Refuses a directory that is far beyond the limits before any of it is stored.
Status Recorder::check_volume(const std::set<std::string>& keys) const {
  Head totals;
  for (const std::string& key : keys) {
    const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt;
    if (!found || held_.covers(key)) continue;

    const auto size = static_cast<uint64_t>(S_ISREG(found->info.st_mode) ? found->info.st_size : 0);
    if (size > kLargeFileBytes && why_unstorable(tree_, *found, writer_.limits())) continue;

    totals.count++;
    totals.bytes += size;
  }
  return check_totals(writer_.limits(), totals, {});
}

// Machines without this mount still need what the store has there. That goes only if the program has renamed a directory above the mount.
bool Recorder::keeps_stored_version(const std::string& key) const {
  const std::string* mount = tree_.unstored_mount_of(key);
  return mount != nullptr && tree_.find(*mount);
}

// A key that has vanished meanwhile counts as deleted. Its event makes the next round read it again.
Status Recorder::read_key(const std::string& key) {
  if (tree_.is_stored_empty(key)) return reader_.read_excluded_directory(key);
  if (keeps_stored_version(key)) return Status::ok();

  links_.forget_symbolic_link(key);
  const Result<std::optional<Tree::Found>> examined =
      tree_.is_tracked(key) ? tree_.examine(key) : std::optional<Tree::Found>();
  if (const std::string parent = tree_.selection().parent_of(key);
      is_unreadable(examined.status()) && !parent.empty()) {
    hold_back(parent, Cause::kUnreadable, Event::kHoldTree);
    return Status::ok();
  }
  DQLITE_TRY(examined);

  const std::optional<Tree::Found>& found = *examined;
  const bool is_directory = found && S_ISDIR(found->info.st_mode);
  if (!is_directory && tree_.selection().is_beside_excluded_database(key)) {
    states_.note_read(key, std::nullopt);
    return Status::ok();
  }
  if (found) DQLITE_TRY(watch_.watch_hard_link(key, found->info));
  if (found && (is_directory || !databases_.covers(key))) {
    DQLITE_TRY_VALUE(const bool is_held, maybe_hold_back(key, *found));
    if (is_held) return Status::ok();
  }
  if (databases_.covers(key) && !is_directory) {
    // The pages include the commits of the side files, so those files leave the store. `fix_moment` reads the main file.
    if (main_file_of(key) != key) states_.note_read(key, std::nullopt);
    return Status::ok();
  }

  if (found && S_ISREG(found->info.st_mode)) return reader_.read_file(key, found->place);
  if (found && S_ISLNK(found->info.st_mode)) return reader_.read_link(key, *found);

  // The node's key may be in the store. If its deletion were published, other machines would delete their own keys.
  if (tree_.secrets().contains(key)) return Status::ok();

  return reader_.read_directory(key, found);
}

Status Recorder::publish(int64_t flushed_ns) {
  // If a selected directory was unmounted or removed during the round, its files were not found, and the batch has their deletions.
  // Failing here keeps the stored files.
  DQLITE_TRY(tree_.check_in_place());
  must_publish_ = true;
  DQLITE_TRY(writer_.write_spooled_pages([this] { notice_changes(); }));

  Batch& batch = states_.batch();
  links_.poll();  // because a write behind a link may have preceded a change that the batch has
  held_.set_links(links_.data_links());
  DQLITE_TRY_VALUE(Marks marks, held_.prepare_marks(batch));
  marks.insert(other_marks_.begin(), other_marks_.end());
  marks.insert(mounted_.marks().begin(), mounted_.marks().end());
  const Position before = writer_.head().position;
  DQLITE_TRY(writer_.publish(batch, marks));
  has_marks_ = !marks.empty();
  const bool is_new = !has_published_ || writer_.head().position != before;
  if (!has_published_) DQLITE_TRY(RunRecord(applied_).remove_marker());
  has_published_ = true;
  must_publish_ = false;

  may_have_garbage_ = true;
  // Without this record, the files would later be moved aside instead of being deleted.
  if (is_new) (void)record_applied(batch, flushed_ns);

  for (const std::string& key : states_.keys_in(FileStates::kInBatch))
    handle(key, Event::kPublished, changes_);
  std::erase_if(unstable_since_, [this](const auto& each) { return !held_.covers(each.first); });
  writer_.release_chunks();
  open_files_.forget_closed(std::bind_front(&ChangeWatch::is_being_written, &watch_));
  // The next publication retries. Without this record, a restart would move the held files aside.
  (void)held_.save();
  return Status::ok();
}

// The program has not synced the files, so they get no signature.
Status Recorder::record_applied(const Batch& published, int64_t flushed_ns) {
  return applied_.database().write([&] {
    for (const auto& [key, entry] : published)
      DQLITE_TRY(applied_.set(key, entry ? std::optional(AppliedVersion{entry->digest()}) : std::nullopt));
    DQLITE_TRY(RunRecord(applied_).set_last_publication({boot_, flushed_ns}));
    return applied_.set_position(writer_.head().position);
  });
}

// --- databases that are stored page by page ---

// Returns kPaged if the key belongs to a followed database now. Its side files leave the store with the first publication of its pages.
Result<Form> Recorder::maybe_follow(const std::string& key, Use use) {
  const std::string main = main_file_of(key);
  if (main != key && use == Use::kClosed) return Form::kOrdinary;
  if (main_file_of(main) != main) return Form::kOrdinary;  // such as "a-wal-wal"

  DQLITE_TRY_VALUE(const Form form, databases_.maybe_follow(main, use));
  if (form != Form::kPaged) return form;

  has_new_file_ = true;
  unstable_key_ = main;

  // The holds of these files end, because their causes apply only to ordinary files.
  for (const std::string& member : database_files_of(main)) handle(member, Event::kReleased, changes_);
  handle(main, Event::kFollowBegan, changes_);
  return form;
}

// --- files that are held back ---

void Recorder::hold_back(const std::string& key, Cause cause, Event event) {
  handle(key, event, changes_);
  held_.note_held(key, cause);

  // Otherwise the store could get a new WAL beside an old main file, or a part of a directory.
  for (const std::string& each : states_.keys_below(main_file_of(key))) {
    if (!held_.covers(each)) continue;

    handle(each, Event::kCovered, changes_);
    open_files_.forget(each);
  }
}

// Returns true if the key is held back now.
Result<bool> Recorder::maybe_hold_back(const std::string& key, const Tree::Found& found) {
  if (const std::optional<Cause> cause = why_unstorable(tree_, found, writer_.limits());
      cause && cause != Cause::kTooLarge) {
    hold_back(key, *cause, S_ISDIR(found.info.st_mode) ? Event::kHoldTree : Event::kHoldFile);
    return true;
  }

  if (!S_ISREG(found.info.st_mode)) return false;

  const auto size = static_cast<uint64_t>(found.info.st_size);
  const bool is_large = size > databases_.settings().large_bytes;
  const bool exceeds_limit = size > writer_.limits().file_bytes;
  const auto is_database = [&] { return base::has_sqlite_header(tree_.path_of(main_file_of(key))); };
  const bool is_open = watch_.is_being_written(key) &&
                       (is_large || (databases_.are_pages_in_use() && is_database())) &&
                       may_have_writer(found.place);
  const Use use = exceeds_limit || (is_open && is_large) ? Use::kLarge
                  : is_open                              ? Use::kSmallAndOpen
                                                         : Use::kClosed;
  DQLITE_TRY_VALUE(const Form form, maybe_follow(key, use));
  if (form == Form::kPaged) return false;

  if (form == Form::kTooLarge || exceeds_limit) {
    hold_back(form == Form::kTooLarge ? main_file_of(key) : key, Cause::kTooLarge, Event::kHoldFile);
    return true;
  }

  // Comparing a whole database at each commit would take too long.
  if (use != Use::kLarge || !is_database() || !held_.is_database(key)) return false;

  hold_back(key, Cause::kLargeOpenDatabase, Event::kHoldFile);
  return true;
}

// Releases the files that can be stored again, and adds them and their side files to `taken`.
Status Recorder::review_held_files(Changes& taken) {
  if (!states_.has_any(FileStates::kFileHolds)) return Status::ok();

  std::set<std::string> affected;
  for (const std::string& key : taken.keys) {
    for (const std::string& member : database_files_of(key)) {
      if (states_.is_in(member, FileStates::kFileHolds)) affected.insert(member);
    }
  }

  for (const std::string& key : affected) {
    const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt;
    if (found && S_ISREG(found->info.st_mode) && !databases_.covers(key)) {
      const bool awaits_review = states_.at(key).state == FileState::kUnstable;
      if (awaits_review && !has_program_ended_ && may_have_writer(found->place)) continue;

      handle(key, Event::kRetried, taken);
      DQLITE_TRY_VALUE(const bool is_held, maybe_hold_back(key, *found));
      if (is_held) continue;
    }

    handle(key, Event::kReleased, taken);
  }
  return Status::ok();
}

// Takes the keys of the databases and large files of which a round has had no consistent read.
void Recorder::hold_back_unstable_files(std::set<std::string> keys) {
  // These databases delay responses instead, by rule 18 of the README.
  keys.erase(databases_.settings().program_database);
  std::erase_if(keys, [this](const std::string& key) { return databases_.is_at_commit(key); });

  // A round that begins to follow a file has not tried its pages or its growth yet, so it must not restart the time of that file.
  if (!has_new_file_)
    std::erase_if(unstable_since_,
                  [&](const auto& each) { return !keys.contains(each.first) && !held_.covers(each.first); });

  const Deadline now = Clock::now();
  for (const std::string& key : keys) {
    const auto [since, is_first] = unstable_since_.try_emplace(key, now);
    if (is_first || now < since->second + databases_.settings().read_timeout) continue;

    if (databases_.make_ordinary(key)) {
      handle(key, Event::kFollowEnded, changes_);
    } else {
      hold_back(key, Cause::kUnstable, Event::kHoldUnstable);
    }
  }
}

// --- between the flushes ---

void Recorder::review(Deadline now) {
  (void)databases_.compare_some(now);  // the next review retries
  changes_.keys.merge(open_files_.take_unverified(now));
  for (const std::string& key : states_.keys_in(FileStates::kHolds)) {
    handle(key, Event::kReviewed, changes_);

    // No event tells that the cluster allows pages now, that the store has room, or that a file has become readable.
    const Cause cause = states_.at(key).hold.cause;
    const bool may_take_pages = cause == Cause::kLargeOpenDatabase || cause == Cause::kTooLarge;
    if (may_take_pages && base::has_sqlite_header(tree_.path_of(main_file_of(key)))) read_again(key);
    if (cause != Cause::kUnreadable && cause != Cause::kCopyOfKey) continue;

    const std::optional<Tree::Found> found = tree_.find(key);
    if (!found || !why_unstorable(tree_, *found, writer_.limits())) read_again(key);
  }
  links_.review();
  poll();
}

Result<std::set<std::string>> Recorder::secrets_with_stored_copies() {
  std::set<std::string> keys = tree_.secrets();
  const auto add_copy = [&](const std::string& key, const std::optional<Entry>&) {
    const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt;
    if (found && why_unstorable(tree_, *found, writer_.limits()) == Cause::kCopyOfKey) keys.insert(key);
  };
  for (const std::string& secret : tree_.secret_contents())
    DQLITE_TRY(store_.list_with_size(secret.size(), add_copy));
  return keys;
}

Status Recorder::erase_secrets() {
  DQLITE_TRY_VALUE(const std::set<std::string> keys, secrets_with_stored_copies());
  for (const std::string& key : keys) {
    handle(key, Event::kErased, changes_);
    DQLITE_TRY(applied_.set(key, std::nullopt));
    DQLITE_TRY(writer_.erase(key));
  }
  return Status::ok();
}

// Version 0.30.0 has stored no extended attributes, and no event tells of those that a file had then. Returns true if more keys are left.
Result<bool> Recorder::find_unstored_attributes() {
  if (!surveyed_row_) return false;

  std::vector<std::string> keys;
  DQLITE_TRY_VALUE(const int64_t row, store_.list_unknown_attributes(*surveyed_row_, keys));
  for (const std::string& key : keys) {
    const std::optional<Tree::Found> found = tree_.is_tracked(key) ? tree_.find(key) : std::nullopt;
    const Result<Entry> local = found ? found->place.attributes(found->info) : Entry();
    if (local.is_ok() && local->extended && !local->extended->empty()) {
      databases_.note_event(key, IN_ATTRIB);
      read_again(key);
    }
  }

  surveyed_row_ = row != 0 ? std::optional(row) : std::nullopt;
  return surveyed_row_.has_value();
}

Result<bool> Recorder::do_background_work() {
  DQLITE_TRY_VALUE(const bool is_surveying, find_unstored_attributes());
  if (!may_have_garbage_) return is_surveying;

  DQLITE_TRY_VALUE(const bool has_more_garbage, writer_.collect_garbage());
  if (has_more_garbage) return true;

  DQLITE_TRY_VALUE(may_have_garbage_, writer_.shrink());
  return is_surveying || may_have_garbage_;
}

UnprotectedList Recorder::unprotected() const {
  UnprotectedList list;
  links_.add_to(list);
  held_.add_to(list);
  for (const auto& [key, mark] : mounted_.marks()) list.add(key, mark);
  return list;
}

}  // namespace dqlite::launcher::files
