#include "extension/programs/files/holder/held_back.h"

#include <unistd.h>

#include <algorithm>

#include "extension/programs/files/tree/sqlite_files.h"

namespace dqlite::launcher::files {
namespace {

// A recorded file will replace its stored version, so a power failure must not take that content from it.
Status sync_with_side_files(const Tree& tree, const std::string& key) {
  for (const std::string& member : database_files_of(key)) {
    std::optional<Tree::Found> found = tree.find(member);
    if (!found || !S_ISREG(found->info.st_mode)) continue;

    const Result<Descriptor> file = found->place.open_file(found->info);
    if (file.is_ok() && ::fsync(file->get()) != 0) return failed_to("sync", found->place.path);
  }
  return Status::ok();
}

}  // namespace

Status HeldBack::load() {
  DQLITE_TRY_VALUE(recorded_, record_.held_files());
  for (const auto& [key, held] : recorded_) unsaved_.insert(main_file_of(key));
  return Status::ok();
}

void HeldBack::note_held(const std::string& key, Cause cause) {
  states_.hold_of(key).cause = cause;
  unsaved_.insert(main_file_of(key));
  unreadable_change_ns_.reset();
}

void HeldBack::note_released(const std::string& key) {
  unsaved_.insert(main_file_of(key));
  unreadable_change_ns_.reset();
}

bool HeldBack::covers(const std::string& key) const {
  if (!states_.has_any(FileStates::kHolds)) return false;
  if (states_.is_in(key, FileStates::kHolds)) return true;

  for (std::string each = key; !each.empty(); each = tree_.selection().parent_of(each)) {
    if (states_.at(each).state == FileState::kHeldTree) return true;
  }

  const bool has_held_member = std::ranges::any_of(database_files_of(key), [this](const std::string& member) {
    return states_.is_in(member, FileStates::kFileHolds);
  });
  if (!has_held_member) return false;

  // A directory is no side file, whatever its name is.
  const std::optional<Tree::Found> found = tree_.find(key);
  return !found || !S_ISDIR(found->info.st_mode);
}

bool HeldBack::set_mapped(const std::set<std::string>& keys) {
  if (keys == mapped_) return false;

  for (const std::string& key : std::exchange(mapped_, keys)) {
    unsaved_.insert(main_file_of(key));
    if (states_.is_in(key, FileStates::kHolds)) states_.hold_of(key).was_mapped = true;
  }
  for (const std::string& key : mapped_) unsaved_.insert(main_file_of(key));
  return true;
}

bool HeldBack::set_links(const std::map<std::string, std::string>& targets) {
  if (targets == links_) return false;

  for (const auto& [key, target] : std::exchange(links_, targets)) unsaved_.insert(main_file_of(key));
  for (const auto& [key, target] : links_) unsaved_.insert(main_file_of(key));
  return true;
}

// Returns the key of the main file if there is one, because a side file is deleted when its database is closed.
std::string HeldBack::database_or_file(const std::string& key) const {
  const std::string main_file = main_file_of(key);
  if (main_file == key || !tree_.is_tracked(main_file)) return key;

  const std::optional<Tree::Found> side = tree_.find(key);
  const std::optional<Tree::Found> main = tree_.find(main_file);
  return (!side || S_ISREG(side->info.st_mode)) && main && S_ISREG(main->info.st_mode) ? main_file : key;
}

// An upload of a database has fewer pages than its header says.
bool HeldBack::is_database(const std::string& key) const {
  if (database_or_file(key) != key || tree_.find(key + "-wal") || tree_.find(key + "-journal")) return true;

  std::optional<Tree::Found> found = tree_.find(key);
  const Result<Descriptor> file = found ? found->place.open_file(found->info) : Descriptor();
  const std::optional<MainHeader> header = file.is_ok() ? read_main_header(*file) : std::nullopt;
  return header && header->is_complete;
}

// Returns the cause of a mark, if changes of the key need one.
std::optional<Cause> HeldBack::why_stale(const std::string& key) const {
  if (links_.contains(key)) return Cause::kOutsideLink;

  const bool is_held = states_.is_in(key, FileStates::kHolds) && tree_.is_tracked(key);
  const FileStates::Hold hold = is_held ? states_.at(key).hold : FileStates::Hold();
  if (hold.cause == Cause::kTooLarge || hold.cause == Cause::kUnstable) return hold.cause;
  if (hold.was_mapped || mapped_.contains(key)) return Cause::kMapped;
  if (hold.cause == Cause::kLargeOpenDatabase) return hold.cause;
  return std::nullopt;
}

// True if the file or one of its side files has changed.
bool HeldBack::has_changed_in_run(const std::string& key) const {
  return std::ranges::any_of(database_files_of(key), [this](const std::string& member) {
    const std::optional<Tree::Found> found = tree_.find(member);
    return found && ctime_ns_of(found->info) >= began_ns_;
  });
}

// Renaming a directory gives its files new keys, and leaves their times unchanged.
bool HeldBack::had_changes(const std::string& key, const Birth& birth) const {
  return std::ranges::any_of(recorded_, [&](const auto& each) {
    return each.second.has_changes && (each.first == key || each.second.birth == birth);
  });
}

Result<HeldFiles> HeldBack::records_for(const std::string& main_file) {
  HeldFiles records;
  for (const std::string& member : database_files_of(main_file)) {
    const bool is_unwatched = mapped_.contains(member) || links_.contains(member);
    if (!states_.is_in(member, FileStates::kHolds) && !is_unwatched) continue;

    // A file that has just become unreachable keeps its record. One that has just been deleted keeps its mark until the next round.
    const std::string key = database_or_file(member);
    const std::optional<Tree::Found> found = tree_.find(key);
    if (!found && recorded_.contains(key)) records[key] = recorded_[key];
    if (!found && why_stale(member)) records[key] = {.birth = {}, .has_changes = true};
    if (!found) continue;

    DQLITE_TRY_VALUE(HeldFile held, HeldFile::of(store_, key, *found));
    held.has_changes =
        is_unwatched || held.stored_digest != 0 || has_changed_in_run(key) || had_changes(key, held.birth);
    records[key] = held;
  }
  return records;
}

Result<Marks> HeldBack::prepare_marks(const Batch& batch) {
  for (const auto& [key, entry] : batch) {
    if (recorded_.contains(key) || recorded_.contains(main_file_of(key))) unsaved_.insert(main_file_of(key));
  }

  std::set<std::string> keys = mapped_;
  for (const std::string& key : states_.keys_in(FileStates::kHolds)) keys.insert(key);
  for (const auto& [key, target] : links_) keys.insert(key);

  Marks marks;
  for (const std::string& member : keys) {
    const std::optional<Cause> cause = why_stale(member);
    if (!cause) continue;

    const std::string key = database_or_file(member);
    if (unsaved_.contains(main_file_of(member)) || !recorded_.contains(key))
      DQLITE_TRY(save_records({main_file_of(member)}, /*may_remove=*/false));
    if (!recorded_.contains(key) || !recorded_[key].has_changes) continue;

    marks.try_emplace(
        key, codec::UnprotectedPath{tree_.path_of(key), *cause, links_.contains(key) ? links_[key] : ""});
  }
  return marks;
}

Status HeldBack::save() {
  DQLITE_TRY(save_records(unsaved_, /*may_remove=*/true));
  unsaved_.clear();
  return Status::ok();
}

// The store may still have the mark of a file until the next publication, so only that allows removing its record.
Status HeldBack::save_records(const std::set<std::string>& main_files, bool may_remove) {
  std::map<std::string, std::optional<HeldFile>> changes;
  for (const std::string& main_file : main_files) {
    DQLITE_TRY_VALUE(const HeldFiles wanted, records_for(main_file));
    for (const std::string& key : database_files_of(main_file)) {
      if (may_remove && recorded_.contains(key) && !wanted.contains(key)) changes[key] = std::nullopt;
    }
    for (const auto& [key, held] : wanted) {
      if (recorded_.contains(key) && recorded_[key] == held) continue;

      if (held.stored_digest != 0) DQLITE_TRY(sync_with_side_files(tree_, key));
      changes[key] = held;
    }
  }

  if (!changes.empty()) DQLITE_TRY(record_.change_held_files(changes));
  for (const auto& [key, held] : changes) {
    recorded_.erase(key);
    if (held) recorded_[key] = *held;
  }
  return Status::ok();
}

void HeldBack::add_to(UnprotectedList& list) const {
  for (const std::string& key : states_.keys_in(FileStates::kHolds)) {
    if (!tree_.is_tracked(key)) continue;

    const FileStates::Hold& hold = states_.at(key).hold;
    const std::string main_file = database_or_file(key);
    if (hold.cause == Cause::kLargeOpenDatabase) {
      list.add(tree_, main_file, hold.cause);
    } else {
      list.add(tree_, key, hold.cause);
      list.add(tree_, main_file, Cause::kSideFile, tree_.path_of(key));
    }
  }
  for (const std::string& key : mapped_) list.add(tree_, key, Cause::kMapped);
}

int64_t HeldBack::unreadable_change_ns() {
  if (unreadable_change_ns_) return *unreadable_change_ns_;

  int64_t latest = 0;
  for (const std::string& key : states_.keys_in(FileStates::kHolds)) {
    if (states_.at(key).hold.cause != Cause::kUnreadable || !tree_.is_tracked(key)) continue;
    if (const std::optional<Tree::Found> found = tree_.find(key))
      latest = std::max(latest, ctime_ns_of(found->info));
  }
  return unreadable_change_ns_.emplace(latest);
}

}  // namespace dqlite::launcher::files
