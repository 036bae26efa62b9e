#include "extension/programs/run/files/held_back.h"

#include <unistd.h>

#include <algorithm>

#include "codec/base/node_files.h"

namespace dqlite::launcher::files {
namespace {

// Most uploads end sooner, and cause no warning.
constexpr std::chrono::minutes kUploadTime{1};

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

void HeldBack::hold(const std::string& key, Cause cause, Scope scope) {
  Hold& hold = holds_.try_emplace(key, Hold{.since = Clock::now()}).first->second;
  hold.cause = cause;
  hold.is_directory = scope == Scope::kTree;
  unsaved_.insert(main_file_of(key));
}

void HeldBack::release(const std::string& key) {
  if (holds_.erase(key) != 0) unsaved_.insert(main_file_of(key));
}

bool HeldBack::covers(const std::string& key) const {
  if (holds_.empty()) return false;

  for (std::string each = key; !each.empty(); each = tree_.selection().parent_of(each)) {
    const auto hold = holds_.find(each);
    if (hold != holds_.end() && (each == key || hold->second.is_directory)) return true;
  }

  const bool has_held_member = std::ranges::any_of(database_files_of(key), [this](const std::string& member) {
    const auto hold = holds_.find(member);
    return hold != holds_.end() && !hold->second.is_directory;
  });
  if (!has_held_member) return false;

  const std::optional<Tree::Found> found = tree_.find(key);
  return !found || !S_ISDIR(found->info.st_mode);
}

void HeldBack::set_mapped(const std::set<std::string>& keys) {
  for (const std::string& key : std::exchange(mapped_, keys)) unsaved_.insert(main_file_of(key));
  for (const std::string& key : mapped_) unsaved_.insert(main_file_of(key));
}

// Returns the key of the main file if there is one, because a side file is deleted when its database is closed.
std::string HeldBack::database_or_file(const std::string& key) const {
  const auto is_file = [this](const std::string& each) {
    const std::optional<Tree::Found> found = tree_.is_tracked(each) ? tree_.find(each) : std::nullopt;
    return found && S_ISREG(found->info.st_mode);
  };
  const std::string main_file = main_file_of(key);
  return main_file != key && is_file(key) && is_file(main_file) ? main_file : key;
}

// True if the file or one of its side files has changed.
bool HeldBack::has_changed_in_run(const std::string& key) const {
  return std::ranges::any_of(database_files_of(key), [this](const std::string& member) {
    const std::optional<Tree::Found> found = tree_.find(member);
    return found && ctime_ns_of(found->info) >= began_ns_;
  });
}

Result<HeldFiles> HeldBack::records_for(const std::string& main_file) {
  HeldFiles records;
  for (const std::string& member : database_files_of(main_file)) {
    if (!holds_.contains(member) && !mapped_.contains(member)) continue;

    // A file that has just become unreachable keeps its record.
    const std::string key = database_or_file(member);
    const std::optional<Tree::Found> found = tree_.find(key);
    if (!found && recorded_.contains(key)) records[key] = recorded_[key];
    if (!found) continue;

    DQLITE_TRY_VALUE(HeldFile held, HeldFile::of(store_, key, *found));
    const bool had_changes = recorded_.contains(key) && recorded_[key].has_changes;
    held.has_changes = had_changes || held.stored_digest != 0 || has_changed_in_run(key);
    records[key] = held;
  }
  return records;
}

Status HeldBack::save(const Batch& published) {
  for (const auto& [key, entry] : published) {
    if (recorded_.contains(key) || recorded_.contains(main_file_of(key))) unsaved_.insert(main_file_of(key));
  }

  std::map<std::string, std::optional<HeldFile>> changes;
  for (const std::string& main_file : unsaved_) {
    DQLITE_TRY_VALUE(const HeldFiles wanted, records_for(main_file));
    for (const std::string& key : database_files_of(main_file)) {
      if (recorded_.contains(key) && !wanted.contains(key)) changes[key] = std::nullopt;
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
  unsaved_.clear();
  return Status::ok();
}

void HeldBack::add_to(UnprotectedList& list, Deadline now) const {
  for (const auto& [key, hold] : holds_) {
    if (!tree_.is_tracked(key)) continue;

    const std::string main_file = database_or_file(key);
    if (hold.cause != Cause::kLargeOpenFile) {
      list.add(tree_, key, hold.cause);
      list.add(tree_, main_file, Cause::kSideFile, tree_.path_of(key));
    } else if (main_file != key || tree_.find(key + "-wal") || base::has_sqlite_header(tree_.path_of(key))) {
      list.add(tree_, main_file, Cause::kLargeOpenDatabase);
    } else if (now >= hold.since + kUploadTime) {
      list.add(tree_, key, hold.cause);
    }
  }
  for (const std::string& key : mapped_) list.add(tree_, key, Cause::kMapped);
}

}  // namespace dqlite::launcher::files
