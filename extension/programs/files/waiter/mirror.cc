#include "extension/programs/files/waiter/mirror.h"

#include <unistd.h>

#include <algorithm>
#include <ctime>

#include "codec/base/log/check_evidence.h"
#include "extension/programs/files/local/aside_files.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/tree/mounts.h"
#include "extension/programs/files/waiter/excluded_directories.h"
#include "extension/programs/files/waiter/placeholder.h"

namespace dqlite::launcher::files {
namespace {

constexpr uint64_t kLongWorkBytes = 32 << 20;
constexpr uint64_t kBytesForEachCreation = 128 << 10;  // take as long as a sync
// An interrupted update loses the files of one group.
constexpr size_t kMaxStagedFiles = 8192;
constexpr uint64_t kMaxStagedBytes = 256 << 20;
// An update is delayed by at most this time to delete kept files.
constexpr std::chrono::seconds kExpiryTime{1};

// A patch writes at least this much, unless the file must be replaced after all.
uint64_t bytes_to_write(const Plan::Item& item, const Entry& stored) {
  const bool is_patch = is_worth_patching(stored) && item.disposal == Disposal::kDelete;
  if (!is_patch) return stored.size;
  if (!stored.pages) return stored.size - std::min(stored.size, item.local_size);
  return item.changed_pages ? std::min(stored.size, item.changed_pages->size() * stored.pages->page_size)
                            : stored.size;
}

// Returns the size of what must be written, with `extra_bytes` for each file.
uint64_t bytes_to_write(const Plan& plan, uint64_t extra_bytes) {
  uint64_t bytes = 0;
  for (const auto& [key, item] : plan.items) {
    if (item.needs_creation()) bytes += bytes_to_write(item, *item.stored) + extra_bytes;
  }
  return bytes;
}

// Returns a new directory that is named after the time. Only its owner may enter it.
Result<Directory> create_aside_directory(const std::string& parent) {
  DQLITE_TRY(Directory::open_or_create(parent));
  DQLITE_TRY_VALUE(const std::string name, unique_time_name());
  return Directory::open_or_create(parent + "/" + name);
}

// Removes the empty directories above `path`, up to and including `top`.
void remove_empty_parents(const std::string& path, const std::string& top) {
  const Result<Directory> above = Directory::open(parent_prefix(top));
  if (!above.is_ok()) return;

  for (std::string relative = path.substr(above->path().size()); relative.contains('/');) {
    relative.erase(relative.rfind('/'));
    if (const Result<Place> place = above->locate(relative); place.is_ok()) (void)remove_if_empty(*place);
  }
}

// True if the local file has the content that the store has now.
bool has_stored_content(const Plan::Item& item) {
  return item.stored && item.local.digest == item.stored->digest();
}

// True if the local file has the content that this machine last got from the store, or gave to it.
bool has_applied_content(const Plan::Item& item) {
  return item.applied && item.local.digest == item.applied->digest;
}

bool has_unknown_name_in_acl(const Plan::Item& item) {
  return item.stored && item.stored->extended && item.stored->extended->has_unknown_name();
}

// True if an update has nothing to do or to record for the item.
bool is_settled(const Plan::Item& item) {
  return item.is_as_applied && item.stored && !item.differs() && !has_unknown_name_in_acl(item);
}

// Returns ChoiceEvidence::base. A version without a signature may only have been about to be written by an update.
uint64_t base_of(const Plan::Item& item, bool follows_unfinished_update) {
  if (!item.applied) return 0;
  return follows_unfinished_update && item.applied->signature == 0 ? kUnknownBase : item.applied->digest;
}

Status refuse_unkept(const Status& failure) {
  return {failure.code(), "cannot keep the replaced versions: " + failure.message() +
                              "; remove the cause or, to replace them without a copy, add --force"};
}

// What is left in the directory is excluded, or a database.
Status clear_directory(const Place& place, bool is_name_needed) {
  DQLITE_TRY(remove_if_empty(place));
  DQLITE_TRY_VALUE(const std::optional<FileInfo> left, place.info());
  if (!left || !is_name_needed) return Status::ok();
  return {Code::kRefused,
          "cannot replace the directory " + place.path +
              " with the stored file or link: it has files that are not replicated; move it away"};
}

}  // namespace

bool is_long_work(const Plan& plan) {
  return bytes_to_write(plan, kBytesForEachCreation) > kLongWorkBytes;
}

Result<Plan> Mirror::update(Comparison comparison, const std::function<void(const Plan&)>& announce) {
  release_placeholders();
  DQLITE_TRY(tree_.check_in_place());
  const Status outcome = store_.database().read([&] {
    DQLITE_TRY_VALUE(plan_, Planner(tree_, store_, applied_, settings_.plan).make(comparison));
    for (const auto& [key, item] : plan_.items) {
      if (!item.needs_creation()) settings_.chunk_lists->remember(key, item.stored);
    }

    // An update passes over its items a dozen times, while the program waits.
    std::erase_if(plan_.items, [](const auto& each) { return is_settled(each.second); });
    announce(plan_);
    DQLITE_TRY(carry_out());
    return comparison == Comparison::kTakeover ? create_excluded_directories(tree_, store_) : Status::ok();
  });

  // After a failure, a file is only kept twice.
  if (!report_.moved_aside.empty())
    (void)delete_older_copies(settings_.aside_directory, report_.aside_directory);
  DQLITE_TRY(outcome);

  plan_.items.clear();
  plan_.deleted_files.clear();
  return std::move(plan_);
}

// The intended versions are recorded between the two passes, so that a file is known whenever a crash may leave it.
Status Mirror::carry_out() {
  DQLITE_TRY(keep_stored_versions());

  // After a crash, a half-done update would look like edits.
  RunRecord run(applied_);
  DQLITE_TRY_VALUE(follows_unfinished_update_, applied_.has_unfinished_update());
  if (!plan_.put_back.empty() ||
      std::ranges::any_of(plan_.items, [](const auto& each) { return each.second.differs(); })) {
    DQLITE_TRY(run.remove_marker());
    DQLITE_TRY(applied_.set_unfinished_update(true));
  }

  DQLITE_TRY(clear_places());
  deleted_.expire(::time(nullptr), Clock::now() + kExpiryTime, bytes_to_write(plan_, 0));
  DQLITE_TRY(record(false));
  DQLITE_TRY(fill_places());
  for (const auto& [key, source] : plan_.put_back) DQLITE_TRY(put_back(key, source));
  DQLITE_TRY(sync_directories());
  DQLITE_TRY(record(true));
  return plan_.has_stale_record ? run.clear() : Status::ok();
}

// An order promises a copy of what it replaces, and no other machine keeps one.
bool Mirror::must_keep(const std::string& key) const {
  const auto chosen = settings_.plan.chosen.find(key);
  return chosen != settings_.plan.chosen.end() && !chosen->second.is_forced;
}

Status Mirror::keep_stored_versions() {
  std::map<std::string, Entry> promised;
  std::map<std::string, Entry> others;
  for (const auto& each : plan_.deleted_files) (must_keep(each.first) ? promised : others).insert(each);

  if (const Status kept = deleted_.keep_stored(promised, store_); !kept.is_ok()) return refuse_unkept(kept);
  report_.why_not_kept = deleted_.keep_stored(others, store_).message();
  return Status::ok();
}

// --- the first pass removes ---

Status Mirror::clear_places() {
  std::multiset<uint64_t> wanted_files;
  for (const auto& [key, item] : plan_.items) {
    if (item.needs_creation() && item.stored->is_file()) wanted_files.insert(item.stored->digest());
  }

  // A database loses its name before its WAL. A file that the holder has renamed is reused whole.
  for (const auto& [key, item] : plan_.items) {
    const bool is_renamed = !item.local.needs_wal && wanted_files.contains(item.local.digest.value_or(0));
    if (!item.needs_removal() || is_renamed) continue;

    DQLITE_TRY(maybe_begin_patch(key, item));
    if (!patched_.contains(key)) DQLITE_TRY(maybe_begin_replacement(key, item));
  }
  if (!patched_.empty()) DQLITE_TRY(sync_directories());

  for (auto each = plan_.items.rbegin(); each != plan_.items.rend(); ++each) {
    const auto& [key, item] = *each;
    if (item.needs_removal() && !displaced_.contains(key)) DQLITE_TRY(clear(key, item, wanted_files));
  }
  return Status::ok();
}

// If this does nothing, the file is replaced.
Status Mirror::maybe_begin_patch(const std::string& key, const Item& item) {
  if (!item.stored || !is_worth_patching(*item.stored) || !item.is_file_or_link()) return Status::ok();
  if (item.disposal != Disposal::kDelete) return Status::ok();

  DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
  FileInfo info{};
  const Descriptor file = open_for_patch(place, info);
  if (!file.is_open() || identity_of(info) != item.local_identity) return Status::ok();

  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(has_stored_content(item) || has_applied_content(item)));
  DQLITE_TRY_VALUE(const Place temporary, patch_place_of(place));
  const Status moved = item.stored->is_paged() ? displace_database(place, temporary, *item.stored)
                                               : rename_place(place, temporary);
  if (!moved.is_ok()) return Status::ok();

  patched_.insert(key);
  displaced_.insert(key);
  changed_directories_.insert(parent_prefix(key));
  return Status::ok();
}

// Deletes a known version of a database that cannot be patched, and leaves a placeholder. If this does nothing, `clear` removes the file.
Status Mirror::maybe_begin_replacement(const std::string& key, const Item& item) {
  if (!item.stored || !item.stored->is_paged() || item.disposal != Disposal::kDelete) return Status::ok();

  DQLITE_TRY_VALUE(const std::optional<Tree::Found> found, tree_.examine(key));
  if (!found || identity_of(found->info) != item.local_identity) return Status::ok();

  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(has_stored_content(item) || has_applied_content(item)));
  DQLITE_TRY_VALUE(const Place temporary, temporary_beside(found->place));
  if (!displace_database(found->place, temporary, *item.stored).is_ok()) return Status::ok();

  displaced_.insert(key);
  changed_directories_.insert(parent_prefix(key));
  return delete_file(temporary);
}

Status Mirror::clear(const std::string& key, const Item& item, std::multiset<uint64_t>& wanted_files) {
  DQLITE_TRY_VALUE(const std::optional<Tree::Found> found, tree_.examine(key));
  changed_directories_.insert(parent_prefix(key));
  if (!found) return Status::ok();

  const auto& [place, info] = *found;
  if (item.disposal == Disposal::kRemoveIfEmpty) return clear_directory(place, item.needs_creation());
  // A tool that only reads the database creates these two files anew each time.
  if (item.is_redundant && item.disposal == Disposal::kDelete && (key.ends_with("-shm") || info.st_size == 0))
    return delete_file(place);
  if (item.disposal == Disposal::kMoveAside || identity_of(info) != item.local_identity)
    return move_aside(key, item, place);

  DQLITE_TRY(
      DQLITE_CHECK_EVIDENCE(has_stored_content(item) || has_applied_content(item) || item.is_redundant));

  // The file was renamed on the holder, so it waits in the selected directory, whose subdirectories may all be removed.
  const uint64_t digest = item.local.digest.value_or(0);
  const auto wanted = wanted_files.find(digest);
  if (wanted == wanted_files.end() || info.st_nlink > 1 || item.local.needs_wal || item.is_redundant)
    return discard(key, item, *found);

  const std::string prefix = tree_.selection().root_of(key)->prefix;
  DQLITE_TRY_VALUE(const Place top, tree_.locate(prefix + place.name));
  DQLITE_TRY_VALUE(const Place temporary, temporary_beside(top));
  if (!rename_place(place, temporary).is_ok()) return delete_file(place);

  wanted_files.erase(wanted);
  reusable_.emplace(digest, prefix + temporary.name);
  return Status::ok();
}

Result<Place> Mirror::place_aside(const std::string& key) {
  if (!aside_) {
    if (::access(settings_.aside_directory.c_str(), F_OK) != 0) DQLITE_TRY(applied_.forget_aside());
    DQLITE_TRY_VALUE(aside_, create_aside_directory(settings_.aside_directory));
    report_.aside_directory = aside_->path();
  }
  return aside_->locate(relative_path_of(key), S_IRWXU);
}

Status Mirror::move_aside(const std::string& key, const Item& item, const Place& place) {
  // The node may just have got a database with this name.
  DQLITE_TRY(tree_.refresh_databases());
  if (!tree_.is_tracked(key)) return Status::ok();

  DQLITE_TRY_VALUE(const Place target, place_aside(key));
  const uint64_t base = plan_.may_have_lost_writes ? kUnknownBase : base_of(item, follows_unfinished_update_);
  if (item.local.digest) DQLITE_TRY(applied_.set_base_of_aside(key, *item.local.digest, base));
  Status moved = move_place(place, target);
  if (moved.is_ok()) {
    report_.moved_aside.push_back(key);
    return moved;
  }

  // Each retry would otherwise leave a directory, and the node would warn of files that were moved aside.
  remove_empty_parents(target.path, settings_.aside_directory);
  if (report_.moved_aside.empty()) aside_.reset();
  if (item.stored || !item.unstorable || main_file_of(key) != key) return moved;

  // The file cannot be copied to another file system. It may stay, because no stored file needs its name.
  plan_.unprotected.add(tree_, key, *item.unstorable);
  return Status::ok();
}

// Takes a file with a known version. The file is kept unless a newer version replaces it.
Status Mirror::discard(const std::string& key, const Item& item, const Tree::Found& found) {
  // A main file that an order leaves in place has no item.
  const auto main = plan_.items.find(main_file_of(key));
  const bool has_stored_main = main != plan_.items.end() && main->second.stored;
  const bool is_replaced = item.stored && (item.stored->mode & S_IFMT) == (found.info.st_mode & S_IFMT);
  if (is_replaced || (item.is_redundant && has_stored_main)) return delete_file(found.place);

  const Status kept = deleted_.keep(key, found.place, found.info);
  if (kept.is_ok()) return Status::ok();
  if (must_keep(key)) return refuse_unkept(kept);

  DQLITE_TRY(delete_file(found.place));
  report_.why_not_kept = kept.message();
  return Status::ok();
}

// --- the second pass creates ---

bool Mirror::can_be_staged(const std::string& key, const Item& item) const {
  if (!item.needs_creation() || !item.stored->is_file() || item.stored->is_paged()) return false;
  return !patched_.contains(key) && !item.is_half_patched && !reusable_.contains(item.stored->digest());
}

Status Mirror::fill_places() {
  const auto count = std::ranges::count_if(
      plan_.items, [this](const auto& each) { return can_be_staged(each.first, each.second); });
  if (!prefers_one_sync(tree_, static_cast<size_t>(count))) {
    for (auto& [key, item] : plan_.items) DQLITE_TRY(fill(key, item));
    return Status::ok();
  }

  Status outcome = fill_in_groups();
  // The failure may be a full disk.
  for (const auto& [key, name] : std::exchange(staged_, {})) {
    if (const Result<Place> place = tree_.locate(parent_prefix(key) + name); place.is_ok())
      (void)delete_file(*place);
  }
  return outcome;
}

// A sync takes much longer than writing a small file. So a group of files shares one, which still precedes their names.
Status Mirror::fill_in_groups() {
  uint64_t staged_bytes = 0;
  for (auto& [key, item] : plan_.items) {
    if (!can_be_staged(key, item)) {
      DQLITE_TRY(fill(key, item));
      continue;
    }

    DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
    DQLITE_TRY_VALUE(std::string name, write_unsynced_file(place, *item.stored, store_));
    staged_.emplace(key, std::move(name));
    staged_bytes += item.stored->size;
    if (staged_.size() < kMaxStagedFiles && staged_bytes < kMaxStagedBytes) continue;

    DQLITE_TRY(name_staged_files());
    staged_bytes = 0;
  }
  return name_staged_files();
}

Status Mirror::name_staged_files() {
  DQLITE_TRY(sync_file_systems(tree_));
  for (auto each = staged_.begin(); each != staged_.end(); each = staged_.erase(each))
    DQLITE_TRY(fill(each->first, plan_.items.at(each->first)));
  return Status::ok();
}

Status Mirror::fill(const std::string& key, Item& item) {
  if (!item.needs_creation() && !item.needs_attributes) return Status::ok();

  DQLITE_TRY_VALUE(const Place place, tree_.locate(key));
  DQLITE_TRY(item.needs_creation() ? create(key, place, item) : correct_attributes(place, item));
  settings_.chunk_lists->remember(key, item.stored);
  changed_directories_.insert(parent_prefix(key));

  DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place.info());
  const bool is_as_written = info && mtime_ns_of(*info) == item.stored->mtime_ns;
  item.signature = is_as_written ? signature_of(*info) : 0;
  return Status::ok();
}

// Only the owner can set the attributes of a file, so another user's is replaced. If that is impossible too, the right content suffices.
Status Mirror::correct_attributes(const Place& place, const Item& item) {
  DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place.info());
  if (!info || (!item.is_directory() && identity_of(*info) != item.local_identity))
    return {Code::kBusy, place.path + " has changed while it was compared"};

  if (!has_foreign_owner(*info, *item.stored)) {
    if (Status changed = set_attributes(place, *item.stored); changed.code() != Code::kRefused)
      return changed;
  }
  if (item.is_directory()) return Status::ok();

  DQLITE_TRY(DQLITE_CHECK_EVIDENCE(has_stored_content(item)));
  if (!delete_file(place).is_ok()) return Status::ok();
  return create_entry(place, *item.stored, store_);
}

Status Mirror::create(const std::string& key, const Place& place, const Item& item) {
  const Entry& entry = *item.stored;
  if (const auto staged = staged_.find(key); staged != staged_.end()) {
    DQLITE_TRY_VALUE(const Place temporary, place.sibling(staged->second));
    return adopt_file(temporary, place, entry);
  }

  const auto reusable = reusable_.find(entry.digest());
  if (patched_.contains(key) || item.is_half_patched) {
    DQLITE_TRY_VALUE(const Place temporary, patch_place_of(place));
    FileInfo info{};
    const Descriptor file = reusable == reusable_.end() ? open_for_patch(temporary, info) : Descriptor();
    if (file.is_open() && restrict_for_patch(file, info, entry)) {
      // SQLite would apply a side file that a power failure brings back.
      if (::fsync(place.parent.get()) != 0) return failed_to("sync", place.path);

      const bool is_exact = item.disposal == Disposal::kDelete && !item.local.needs_wal && item.changed_pages;
      const KnownVersion known{item.local.digest.value_or(0), is_exact ? &*item.changed_pages : nullptr,
                               settings_.chunk_lists->by_key[key]};
      DQLITE_TRY(patch_file(file, place.path, entry, known, store_));
      return adopt_file(temporary, place, entry);
    }
    DQLITE_TRY(delete_file(temporary));
  }
  if (reusable == reusable_.end()) return create_entry(place, entry, store_);

  DQLITE_TRY_VALUE(const Place source, tree_.locate(reusable->second));
  reusable_.erase(reusable);
  if (adopt_file(source, place, entry).is_ok()) return Status::ok();

  // The place may be on another file system.
  DQLITE_TRY(delete_file(source));
  return create_entry(place, entry, store_);
}

Status Mirror::put_back(const std::string& key, const std::string& source) {
  DQLITE_TRY(create_parents(key));
  DQLITE_TRY_VALUE(const Directory aside, Directory::open(settings_.aside_directory));
  DQLITE_TRY_VALUE(const Place from, aside.locate(source));
  DQLITE_TRY_VALUE(const Place to, tree_.locate(key));
  DQLITE_TRY(move_place(from, to));

  remove_empty_parents(from.path, settings_.aside_directory);
  return Status::ok();
}

// Directories are not moved aside, so a missing one gets the owner, the mode and the ACLs of its own parent.
Status Mirror::create_parents(const std::string& key) {
  const std::string parent = tree_.selection().parent_of(key);
  if (parent.empty() || tree_.find(parent)) return Status::ok();

  DQLITE_TRY(create_parents(parent));
  DQLITE_TRY_VALUE(const Place place, tree_.locate(parent));
  FileInfo above{};
  if (::fstat(place.parent.get(), &above) != 0) return failed_to("examine", parent_prefix(place.path));

  plan_.kept.insert(parent);
  changed_directories_.insert(parent_prefix(parent));
  DQLITE_TRY_VALUE(Entry entry, attributes_of(above, place.parent.get(), parent_prefix(place.path)));
  entry.extended->user.clear();
  return create_entry(place, entry, store_);
}

Status Mirror::sync_directories() {
  if (prefers_one_sync(tree_, changed_directories_.size())) return sync_file_systems(tree_);

  for (const std::string& prefix : changed_directories_) {
    const Result<Descriptor> directory = tree_.open_directory(prefix);
    if (directory.is_ok() && ::fsync(directory->get()) != 0) return failed_to("sync", tree_.path_of(prefix));
  }
  return Status::ok();
}

Status Mirror::record(bool is_complete) {
  return applied_.database().write([&] {
    for (auto& [key, item] : plan_.items) {
      if (item.is_as_applied && item.stored && !item.differs()) continue;

      std::optional<AppliedVersion> version;
      const bool has_signature = item.stored && !item.stored->is_directory() &&
                                 (is_complete || !(item.needs_creation() || item.needs_attributes));
      if (item.stored) version = {item.stored->digest(), has_signature ? item.signature : 0};
      if (std::exchange(item.applied, version) != version) DQLITE_TRY(applied_.set(key, version));
    }

    // The store lacks the secrets. A file that stops being one would otherwise be deleted as a known version.
    for (const std::string& key : tree_.secrets()) DQLITE_TRY(applied_.set(key, std::nullopt));
    if (!is_complete) return Status::ok();

    // Only a comparison of all files finds all that an earlier update has left undone.
    if (plan_.is_complete || !follows_unfinished_update_) DQLITE_TRY(applied_.set_unfinished_update(false));
    DQLITE_TRY(applied_.set_position(plan_.head.position));

    // No ctime tells that this machine has got a user or group that an ACL had to leave out.
    if (std::ranges::any_of(plan_.items,
                            [](const auto& each) { return has_unknown_name_in_acl(each.second); }))
      return applied_.set_compared_ns(0);
    return plan_.is_complete ? applied_.set_compared_ns(began_ns_) : Status::ok();
  });
}

}  // namespace dqlite::launcher::files
