#include "extension/programs/files/waiter/planner.h"

#include <unistd.h>

#include <algorithm>

#include "codec/base/log/check_evidence.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/local/shared_storage.h"
#include "extension/programs/files/tree/local_content.h"
#include "extension/programs/files/tree/mounts.h"
#include "extension/programs/files/tree/owners.h"
#include "extension/programs/files/waiter/own_changes.h"
#include "extension/programs/files/waiter/patch.h"

namespace dqlite::launcher::files {
namespace {

LocalVersion::Type type_of(const FileInfo& file) {
  if (S_ISDIR(file.st_mode)) return LocalVersion::Type::kDirectory;
  return S_ISREG(file.st_mode) || S_ISLNK(file.st_mode) ? LocalVersion::Type::kFileOrLink
                                                        : LocalVersion::Type::kSpecial;
}

// Sets all that follows from the status of the local file.
void describe_local_file(const FileInfo& info, Plan::Item& item) {
  item.signature = signature_of(info);
  item.local_identity = identity_of(info);
  item.local_size = static_cast<uint64_t>(info.st_size);
  item.needs_attributes = item.stored && !has_attributes(info, *item.stored);
  item.has_other_mode =
      item.stored && !has_mode(info, *item.stored) && (::geteuid() == 0 || info.st_uid == ::geteuid());
  item.is_older = item.stored && mtime_ns_of(info) < item.stored->mtime_ns;
  item.local = {type_of(info), std::nullopt,
                item.needs_attributes && !S_ISDIR(info.st_mode) && info.st_nlink > 1};
}

Disposal disposal_of(const Plan::Item& item) {
  return dispose_of(item.local, item.stored ? std::optional(item.stored->digest()) : std::nullopt,
                    item.applied ? std::optional(item.applied->digest) : std::nullopt);
}

bool has_applied_signature(const FileInfo& info, const Plan::Item& item) {
  return item.applied && item.applied->signature == signature_of(info);
}

// Does what Planner::examine would do, if the status proves that the file has its applied version. That is so for almost all files, and
// the program waits for their comparison.
void take_if_as_applied(const FileInfo& info, Plan::Item& item) {
  static const uint64_t directory_digest = Entry{S_IFDIR}.digest();
  if (!item.stored || item.stored->is_paged() || !item.applied) return;

  item.is_as_applied = S_ISDIR(info.st_mode) ? *item.applied == AppliedVersion{directory_digest}
                                             : has_applied_signature(info, item);
  if (!item.is_as_applied) return;

  describe_local_file(info, item);
  item.local.digest = item.applied->digest;
  item.disposal = disposal_of(item);
}

}  // namespace

Result<Plan> Planner::make(Comparison comparison) {
  tree_.refresh_mounts();
  forget_owners();
  DQLITE_TRY(read_position());
  DQLITE_TRY(read_record());
  DQLITE_TRY(read_own_marks());

  is_waiter_ = comparison != Comparison::kTakeover;
  if (plan_.has_stale_copy() && !is_waiter_)
    return Status(Code::kRefused, stale_copy_text(plan_.marks, settings_.command_options));

  // The administrator may still be editing, or may bring the marked files back.
  if (is_waiter_ && (stop_ || (plan_.is_last_holder && plan_.has_stale_copy()))) return std::move(plan_);

  plan_.is_complete = comparison != Comparison::kChanges || ancestry_ != Store::Ancestry::kRecent ||
                      plan_.is_last_holder || plan_.has_stale_record;
  DQLITE_TRY(review_unstored_mounts());
  DQLITE_TRY(compare());

  // Somebody has changed a file here, and perhaps its side files too.
  const auto is_unknown = [](const auto& each) { return each.second.disposal == Disposal::kMoveAside; };
  if (!plan_.is_complete && std::ranges::any_of(plan_.items, is_unknown)) {
    plan_.is_complete = true;
    DQLITE_TRY(compare());
  }

  DQLITE_TRY(leave_local_files());
  std::map<std::string, Item> in_the_way;
  if (is_waiter_) {
    skip_chosen_files(plan_, tree_, settings_.chosen);
  } else {
    DQLITE_TRY(list_replaced_files(plan_, store_, settings_.chosen));
    in_the_way = keep_chosen_files(plan_, settings_.chosen);
  }

  DQLITE_TRY_VALUE(const bool may_be_torn, may_have_torn_database());
  plan_.may_have_lost_writes |= may_be_torn;
  if (stop_) {
    // After a run on another machine, the store may have newer files than those that were edited.
    DQLITE_TRY(DQLITE_CHECK_EVIDENCE(comparison == Comparison::kTakeover && plan_.is_last_holder));
    if (may_be_torn || !keep_edits(plan_, tree_, *stop_, held_, settings_.limits))
      return make_without_edits();
  }
  plan_.items.merge(in_the_way);
  move_databases_whole();
  DQLITE_TRY(list_undone_changes());
  return std::move(plan_);
}

// The marker has affected the comparison too, so all of it is repeated.
Result<Plan> Planner::make_without_edits() {
  plan_.items.clear();  // or two comparisons would be in memory at once
  Planner again(tree_, store_, applied_, settings_);
  again.discards_marker_ = true;
  DQLITE_TRY_VALUE(Plan plan, again.make(Comparison::kTakeover));
  plan.emptied_directory = plan_.emptied_directory;
  return plan;
}

// --- comparing ---

Status Planner::read_position() {
  DQLITE_TRY_VALUE(const std::optional<Head> head, store_.head());
  if (!head || !(head->selection + kPagedSelection).starts_with(tree_.selection().text() + kPagedSelection))
    return {Code::kRefused, "the stored files have just been replaced"};
  plan_.head = *head;
  DQLITE_TRY_VALUE(plan_.marks, read_marks(store_));

  DQLITE_TRY_VALUE(const Position position, applied_.position());
  DQLITE_TRY_VALUE(ancestry_, store_.ancestry_of(position, *head));
  applied_version_ = position.version;
  DQLITE_TRY_VALUE(compared_ns_, applied_.compared_ns());
  if (ancestry_ != Store::Ancestry::kUnrelated) return Status::ok();

  // Marks count only for the run that the store names, also after a restore.
  if (plan_.marks.empty()) DQLITE_TRY(record_.invalidate());

  // Version 0 is in no batch, so the comparison is repeated after a crash.
  return applied_.database().write([&] {
    DQLITE_TRY(applied_.forget_files());
    return applied_.set_position({head->position.store_id});
  });
}

Status Planner::read_record() {
  DQLITE_TRY_VALUE(const uint64_t tenure, record_.tenure());
  if (tenure == 0) return Status::ok();

  plan_.is_last_holder = tenure == plan_.head.run.tenure;
  plan_.has_stale_record = !plan_.is_last_holder;
  DQLITE_TRY_VALUE(held_, record_.held_files());
  DQLITE_TRY_VALUE(
      plan_.may_have_lost_writes,
      record_.may_have_lost_writes(settings_.boot, settings_.program_end == ProgramEnd::kKilled));
  return read_marker();
}

Status Planner::read_marker() {
  DQLITE_TRY_VALUE(std::optional<RunMarker> marker, record_.marker());
  if (discards_marker_) return record_.remove_marker();
  if (!marker || !plan_.is_last_holder) return Status::ok();

  DQLITE_TRY_VALUE(const bool has_rebooted,
                   record_.may_have_lost_writes(settings_.boot, /*was_killed=*/false));
  const bool was_killed = settings_.program_end == ProgramEnd::kKilled;
  if (!are_files_intact({marker->is_clean(), has_rebooted, was_killed})) return Status::ok();

  if (!marker->is_clean()) {
    DQLITE_TRY_VALUE(const std::optional<Publication> last, record_.last_publication());
    DQLITE_TRY_VALUE(const Position published, applied_.position());
    if (!last) return Status::ok();
    marker->advance(published, last->time_ns, plan_.head.position);
  }

  const auto read_history = marker->is_clean() ? StoreHistory::of : StoreHistory::of_run;
  DQLITE_TRY_VALUE(const StoreHistory history, read_history(store_, plan_.head, settings_.lineage));
  if (marker->applies_to(tree_, history)) stop_ = std::move(marker);
  return Status::ok();
}

// The mark of the named database is void once the cluster has adopted that file, even if its holder has crashed before lifting it.
Status Planner::read_own_marks() {
  bool has_all = plan_.is_last_holder;
  for (const auto& [key, mark] : Marks(plan_.marks.marks)) {
    if (mark.cause != Cause::kUnreachedDatabase) {
      has_all = has_all && has_marked_file(tree_, key, mark, held_, stop_);
      continue;
    }

    DQLITE_TRY_VALUE(const NamedDatabase named, settings_.named_database());
    if (named == NamedDatabase::kReplicated) plan_.marks.marks.erase(key);
    has_all = has_all && named != NamedDatabase::kMissing;
  }
  plan_.is_marked_machine = has_all && !plan_.marks.empty();
  return Status::ok();
}

// A mount may hide files that the program has written on a machine without that mount. A directory with such files is compared like any
// other, so that this machine does not start without them. A mounted file is only named.
Status Planner::review_unstored_mounts() {
  if (plan_.is_last_holder || tree_.unstored_mounts().empty()) return Status::ok();

  DQLITE_TRY_VALUE(const std::set<std::string> of_holder, unstored_mounts_of_holder(store_));
  for (const auto& [key, mount] : std::map(tree_.unstored_mounts())) {
    const auto is_above = [prefix = key + "/"](const std::string& top) { return prefix.starts_with(top); };
    if (std::ranges::any_of(of_holder, is_above)) continue;

    if (mount.is_file) {
      DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(key));
      if (stored) plan_.unprotected.add(tree_, key, Cause::kMountedFile);
      continue;
    }

    DQLITE_TRY_VALUE(const bool has_stored_files, store_.has_entries_below(key + "/"));
    if (has_stored_files) tree_.track_mount(key);
  }
  return Status::ok();
}

void Planner::leave_shared_storage() {
  for (const std::string& prefix : settings_.shared_prefixes) {
    const std::string key = prefix.substr(0, prefix.size() - 1);
    plan_.unprotected.add(tree_, tree_.selection().contains(key) ? key : prefix, Cause::kSharedStorage);
    drop_tree(plan_, key);
  }
}

Status Planner::compare() {
  plan_.items.clear();
  DQLITE_TRY(plan_.is_complete ? collect_all() : collect_changes());
  DQLITE_TRY(tree_.refresh_databases());
  std::erase_if(plan_.items, [this](const auto& each) { return !tree_.is_tracked(each.first); });

  if (is_waiter_) leave_shared_storage();
  for (const Mount& mount : mounts_of(tree_)) {
    if (!is_waiter_ || !mount.is_network()) continue;

    plan_.unprotected.add(tree_, mount.key, Cause::kNetworkMount, mount.type);
    // The holder may be writing to the same storage.
    if (!mount.is_selected_directory()) drop_tree(plan_, mount.key);
  }
  if (plan_.is_last_holder) DQLITE_TRY(keep_held_files(plan_, tree_, store_, held_));

  for (auto each = plan_.items.begin(); each != plan_.items.end();) {
    if (each->second.is_as_applied) {
      ++each;
      continue;
    }

    const std::string key = each->first;
    DQLITE_TRY(examine_excluded_side_file(key, each->second));
    if (!each->second.is_excluded) DQLITE_TRY(examine(key, each->second));
    if (each->second.is_directory() && each->second.unstorable) DQLITE_TRY(skip_unreadable_directory(key));
    each = plan_.items.upper_bound(key);
  }
  return examine_databases();
}

// If `has_all_parents`, the entries come in the order of their keys, and none is left out.
void Planner::take_entry(const std::string& key, std::optional<Entry> entry, bool has_all_parents) {
  if (entry && entry->is_directory() && tree_.is_stored_empty(key)) return;  // see excluded_directories.h

  bool is_valid = tree_.selection().contains(key) && (!entry || entry->is_valid());
  if (const std::string above = tree_.selection().parent_of(key);
      is_valid && has_all_parents && !above.empty()) {
    const auto parent = plan_.items.find(above);
    is_valid = parent != plan_.items.end() && parent->second.stored && parent->second.stored->is_directory();
  }

  if (!is_valid && entry) plan_.invalid_key = key;
  if (!is_valid) return;

  Item& item = plan_.items.try_emplace(plan_.items.end(), key)->second;
  item.stored = std::move(entry);
  item.is_new_in_store = !has_all_parents;

  // SQLite would apply a WAL or a journal that a tool has left here to the new content.
  if (!item.stored || !item.stored->is_paged()) return;
  for (const std::string& member : database_files_of(key)) {
    if (tree_.selection().contains(member)) plan_.items.try_emplace(member);
  }
}

Status Planner::collect_changes() {
  return store_.changes_since(applied_version_, [this](const std::string& key, std::optional<Entry> entry) {
    take_entry(key, std::move(entry), false);
  });
}

Status Planner::collect_all() {
  DQLITE_TRY(applied_.check_mounts(tree_));
  DQLITE_TRY(store_.list("", [this](const std::string& key, std::optional<Entry> entry) {
    take_entry(key, std::move(entry), true);
  }));
  DQLITE_TRY(
      store_.changes_since(applied_version_, [this](const std::string& key, const std::optional<Entry>&) {
        if (const auto item = plan_.items.find(key); item != plan_.items.end())
          item->second.is_new_in_store = true;
      }));

  auto next = plan_.items.begin();
  DQLITE_TRY(applied_.list([&](const std::string& key, const AppliedVersion& version) {
    next = plan_.items.try_emplace(next, key);
    (next++)->second.applied = version;
  }));
  return walk_directories();
}

Status Planner::walk_directories() {
  const auto note_unverified = [this](const std::string& key) {
    if (!is_waiter_) plan_.unverified.keys.insert(key);
  };

  size_t files_to_read = 0;
  std::set<std::string>
      changed_directories;  // by prefix; their attributes are compared once the walk has opened them
  Tree::Visitor visitor{.excluded = note_unverified};
  visitor.directory = [&](const std::string& prefix, const Descriptor& directory) {
    if (settings_.watch_directory) DQLITE_TRY(settings_.watch_directory(prefix, directory));
    if (changed_directories.erase(prefix) == 0) return Status::ok();

    Item& item = plan_.items.at(prefix.substr(0, prefix.size() - 1));
    const Result<bool> is_same =
        has_extended_attributes(directory.get(), prefix, *item.stored->extended, item.stored->permissions());
    item.is_as_applied = is_same.is_ok() && *is_same;
    return Status::ok();
  };
  visitor.examined = [&](const std::string& key, const std::optional<FileInfo>& info) {
    Item& item = plan_.items[key];
    const bool may_differ = info && may_have_other_attributes(*info, item);
    if (info && (!may_differ || S_ISDIR(info->st_mode))) take_if_as_applied(*info, item);
    if (may_differ && item.is_as_applied) changed_directories.insert(key + "/");
    if (info && S_ISREG(info->st_mode) && item.stored && !has_applied_signature(*info, item)) files_to_read++;
    if (!info || !item.is_as_applied || S_ISLNK(info->st_mode) || is_writable_hard_link(*info))
      note_unverified(key);
  };
  visitor.unreadable = [this](const std::string& key) {
    plan_.items[key].is_as_applied = false;
    plan_.unverified.keys.insert(key);
    plan_.unverified.trees.insert(key + "/");
  };
  visitor.temporary = [this](const std::string& key) {
    const auto is_above = [&key](const std::string& prefix) { return key.starts_with(prefix); };
    if (is_waiter_ && std::ranges::any_of(settings_.shared_prefixes, is_above)) return;
    if (const Result<Place> place = tree_.locate(key); place.is_ok() && !is_half_patched(key))
      (void)delete_file(*place);
  };

  for (const Root& root : tree_.selection().roots()) DQLITE_TRY(tree_.walk(root.prefix, visitor));
  if (!prefers_one_sync(tree_, files_to_read)) return Status::ok();

  // A file gets a signature only once its content is on the disk. After a failure, each is synced by itself.
  const int64_t began_ns = file_clock_ns();
  if (sync_file_systems(tree_).is_ok()) synced_ns_ = began_ns;
  return Status::ok();
}

// Returns true if the temporary file is what a patch has left of a stored file. The patch then continues.
bool Planner::is_half_patched(const std::string& temporary_key) {
  // An interrupted update may leave thousands of other temporary files, and each would cost a search.
  const std::string prefix = parent_prefix(temporary_key);
  if (!temporary_key.starts_with(prefix + std::string(kTemporaryPrefix) + "patch-")) return false;

  for (auto each = plan_.items.lower_bound(prefix);
       each != plan_.items.end() && each->first.starts_with(prefix); ++each) {
    auto& [key, item] = *each;
    if (!item.stored || !is_worth_patching(*item.stored) ||
        prefix + patch_name_of(key.substr(prefix.size())) != temporary_key)
      continue;

    const std::optional<Tree::Found> found = tree_.find(key);
    item.is_half_patched = tree_.is_tracked(key) && (!found || take_vacant_name(*found, item));
    return item.is_half_patched;
  }
  return false;
}

// The stored and the applied version may have different forms.
void Planner::read_local_digest(const Tree::Found& found, Item& item) const {
  const auto is_known = [&item](const std::optional<uint64_t>& digest) {
    return digest && ((item.stored && digest == item.stored->digest()) ||
                      (item.applied && digest == item.applied->digest));
  };

  const bool is_paged = item.stored && item.stored->is_paged();
  if (!is_paged) item.local.digest = read_digest(found.place, found.info, synced_ns_);
  if (is_known(item.local.digest) || (!item.stored && !item.applied)) return;

  if (const std::optional<uint64_t> digest = read_paged_digest(found.place, settings_.limits.database_bytes);
      is_known(digest)) {
    item.local.digest = digest;
    item.local.needs_wal = side_files_of(found.place).change_main_file();
  } else if (is_paged) {
    item.local.digest = read_digest(found.place, found.info);
  }
}

// Version 0.30.0 has stored such files, and SQLite would apply them to this machine's own database. The file that a program has written
// here has no other change, whereas one from the store got its modification time afterwards.
Status Planner::examine_excluded_side_file(const std::string& key, Item& item) {
  if (!tree_.selection().is_beside_excluded_database(key) || (item.stored && item.stored->is_directory()))
    return Status::ok();

  const std::optional<Tree::Found> found = tree_.find(key);
  if (found && S_ISDIR(found->info.st_mode)) return Status::ok();

  if (std::exchange(item.stored, std::nullopt) && !is_waiter_)
    plan_.kept.insert(key);  // the run publishes its deletion
  DQLITE_TRY(examine(key, item));
  const bool is_from_store =
      found && item.disposal == Disposal::kDelete && mtime_ns_of(found->info) != ctime_ns_of(found->info);
  item.disposal = is_from_store ? Disposal::kMoveAside : Disposal::kNone;
  item.is_excluded = true;
  return Status::ok();
}

// Returns true if the file counts as missing: a placeholder, or the empty file that a tool has created in place of a database. A
// placeholder that no database will replace is deleted.
bool Planner::take_vacant_name(const Tree::Found& found, const Item& item) {
  if (!S_ISREG(found.info.st_mode)) return false;

  const bool is_paged = item.stored && item.stored->is_paged();
  if (is_paged && found.info.st_size == 0 && !stop_) return true;
  return is_placeholder(found.place, found.info) && (is_paged || delete_file(found.place).is_ok());
}

// Each change of an attribute sets the ctime, so an unchanged file costs no system call. The record has no signature of a directory.
bool Planner::may_have_other_attributes(const FileInfo& info, const Item& item) const {
  if (!item.stored || !item.stored->extended) return false;
  if (compared_ns_ == 0 || !item.applied || item.is_new_in_store) return true;
  return S_ISDIR(info.st_mode) ? ctime_ns_of(info) >= compared_ns_ : !has_applied_signature(info, item);
}

Status Planner::examine(const std::string& key, Item& item) {
  DQLITE_TRY_VALUE(item.applied, applied_.find(key));
  DQLITE_TRY_VALUE(const std::optional<Tree::Found> found, tree_.examine(key));
  if (!found || take_vacant_name(*found, item)) return Status::ok();

  const FileInfo& info = found->info;
  describe_local_file(info, item);

  if (may_have_other_attributes(info, item) && !has_extended_attributes(found->place, info, *item.stored)) {
    item.needs_attributes = true;
    item.local.has_conflicting_link = !S_ISDIR(info.st_mode) && info.st_nlink > 1;
  }

  // A machine with held files must be ready before its lock expires. So only its takeover reads the files that its program has written.
  const bool was_written_here =
      item.applied && item.applied->signature == 0 && item.is_file_or_link() && !item.is_new_in_store;
  if (is_waiter_ && !plan_.kept.empty() && was_written_here && item.stored && !item.stored->is_paged() &&
      !item.needs_attributes)
    item.signature = 0;

  const bool is_unchanged = item.applied && item.applied->signature == item.signature;
  if (!is_unchanged || !item.stored) item.unstorable = why_unstorable(tree_, *found, settings_.limits);

  // The content of a file matters only if there is a version to compare it with. Edits are read to sync them.
  const bool needs_digest = item.stored || item.applied || stop_ || !S_ISREG(info.st_mode);
  if (is_unchanged) item.local.digest = item.applied->digest;
  if (!is_unchanged && needs_digest && item.unstorable != Cause::kTooLarge) read_local_digest(*found, item);

  item.disposal = disposal_of(item);
  return Status::ok();
}

Status Planner::examine_databases() {
  for (auto& [key, item] : plan_.items) {
    const std::optional<Pages> pages = item.stored ? item.stored->pages : std::nullopt;
    if (item.is_directory() || (!pages && !item.local.needs_wal)) continue;

    dispose_of_side_files(key, item);
    if (!pages || !item.is_file_or_link()) continue;

    if (item.needs_creation() && ancestry_ == Store::Ancestry::kRecent) {
      DQLITE_TRY_VALUE(item.changed_pages, store_.pages_changed_since(pages->file, applied_version_));
    }
  }
  return Status::ok();
}

// The side files of such a database are never stored. Those that add nothing to a known version are no edits.
void Planner::dispose_of_side_files(const std::string& key, const Item& main) {
  const Result<Place> place = tree_.locate(key);
  if (!place.is_ok() || main.disposal == Disposal::kMoveAside) return;
  if (side_files_of(*place).change_main_file() && !main.local.needs_wal) return;

  for (const std::string& member : database_files_of(key)) {
    const auto side = plan_.items.find(member);
    if (member == key || side == plan_.items.end() || side->second.stored || !side->second.is_file_or_link())
      continue;

    if (!main.exists() && side->second.local_size != 0 && !member.ends_with("-shm")) continue;

    // A tool may still be reading the database.
    side->second.is_redundant = true;
    side->second.disposal = main.disposal == Disposal::kKeep ? Disposal::kNone : Disposal::kDelete;
  }
}

// Only with a marker is the directory known to have the stored content. It might be an empty mount point otherwise.
Status Planner::skip_unreadable_directory(const std::string& key) {
  if (plan_.items.at(key).stored && !stop_)
    return {
        Code::kRefused,
        "cannot compare the directory " + tree_.path_of(key) +
            " with the stored files: it is unreadable for the user of dqlite-run; change its owner or permissions"};

  plan_.unprotected.add(tree_, key, Cause::kUnreadable);
  drop_tree(plan_, key);
  return Status::ok();
}

// --- deciding ---

// True if the program may have died in a transaction that SQLite cannot roll back. The store then has the only intact copy.
Result<bool> Planner::may_have_torn_database() {
  DQLITE_TRY_VALUE(
      const bool was_interrupted,
      record_.may_have_lost_writes(settings_.boot, settings_.program_end != ProgramEnd::kExited));
  return was_interrupted && std::ranges::any_of(plan_.items, [this](const auto& each) {
           const std::optional<Tree::Found> found =
               each.second.disposal == Disposal::kMoveAside ? tree_.find(each.first) : std::nullopt;
           return found && may_have_half_transaction(found->place);
         });
}

// True for a file that is not stored, but that this machine may need: one that cannot be stored, or a database that the node may still
// import. A stale journal must not stay beside a stored database.
Result<bool> Planner::must_stay(const std::string& key) {
  if (plan_.items.at(key).unstorable == Cause::kCopyOfKey) return true;

  const auto has_changes = [this](const std::string& each) {
    return held_.contains(each) && held_.at(each).has_changes;
  };
  if (has_changes(key) || has_changes(main_file_of(key))) return false;

  const bool is_unstorable = std::ranges::any_of(database_files_of(key), [this](const std::string& member) {
    const auto item = plan_.items.find(member);
    return item != plan_.items.end() && item->second.unstorable;
  });
  const std::optional<std::string> database =
      is_unstorable ? main_file_of(key) : tree_.plain_database_of(key);
  if (!database) return false;

  DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_.find(*database));
  DQLITE_TRY_VALUE(const std::optional<AppliedVersion> applied, applied_.find(*database));
  return !stored && !applied;
}

Status Planner::leave_local_files() {
  for (auto& [key, item] : plan_.items) {
    const bool is_candidate = item.disposal == Disposal::kMoveAside || item.unstorable;
    if (item.stored || !item.is_file_or_link() || !is_candidate || item.is_excluded) continue;

    DQLITE_TRY_VALUE(const bool stays, must_stay(key));
    if (!stays || (stop_ && stop_->has_changed(tree_, key))) continue;

    item.disposal = Disposal::kNone;
    if (item.unstorable || main_file_of(key) == key)
      plan_.unprotected.add(tree_, key, item.unstorable.value_or(Cause::kLocalDatabase));
  }
  return Status::ok();
}

// A main file is of no use without its WAL or journal, nor the reverse. SQLite rebuilds a -shm file.
void Planner::move_databases_whole() {
  for (const auto& [key, item] : plan_.items) {
    if (item.disposal != Disposal::kMoveAside || key.ends_with("-shm") || item.is_excluded) continue;

    for (const std::string& member : database_files_of(key)) {
      const auto other = plan_.items.find(member);
      if (other != plan_.items.end() && other->second.is_file_or_link())
        other->second.disposal = Disposal::kMoveAside;
    }
  }
}

Status Planner::list_undone_changes() {
  DQLITE_TRY_VALUE(const bool was_interrupted, applied_.has_unfinished_update());
  for (const auto& [key, item] : plan_.items) {
    if (!item.stored || !item.applied) continue;

    // An interrupted update has recorded the version that it was about to write. A run records its files in the same form.
    const bool was_intended =
        was_interrupted && item.is_new_in_store && *item.applied == AppliedVersion{item.stored->digest()};
    const bool was_deleted = !item.exists() && !was_intended && !item.is_half_patched;
    const bool has_new_mode =
        item.disposal == Disposal::kKeep && item.has_other_mode && !item.is_new_in_store;
    if (was_deleted || has_new_mode) plan_.undone.push_back(key);
  }
  return Status::ok();
}

}  // namespace dqlite::launcher::files
