#include "extension/programs/files/waiter/own_changes.h"

#include <algorithm>
#include <utility>

#include "codec/base/text/conversions.h"

namespace dqlite::launcher::files {
namespace {

using HasChanged = std::function<bool(const std::string& key)>;

// Returns the keys of a file and its side files that have items. A directory with such a name is unrelated.
std::vector<std::string> with_side_files(const Plan& plan, const Tree& tree, const std::string& key) {
  std::vector<std::string> keys;
  for (const std::string& member : database_files_of(key)) {
    const auto item = plan.items.find(member);
    if (item == plan.items.end()) continue;

    const std::optional<Tree::Found> found = tree.find(member);
    const std::optional<Entry>& stored = item->second.stored;
    const bool is_directory = (found && S_ISDIR(found->info.st_mode)) || (stored && stored->is_directory());
    if (member == key || !is_directory) keys.push_back(member);
  }
  return keys;
}

// True if a stored file differs without having changed, as on a restored disk.
bool is_stale(const Plan& plan, const HasChanged& has_changed, const std::string& key) {
  // SQLite writes a -shm file through a mapping, which need not change its ctime.
  const auto found = plan.items.find(key);
  if (found == plan.items.end() || key.ends_with("-shm")) return false;

  const Plan::Item& item = found->second;
  return item.is_file_or_link() && item.stored && item.needs_removal() && !item.local.needs_wal &&
         !has_changed(key);
}

// Returns, by the prefix of a selected directory, the part of the evidence that is the same for all its keys.
std::map<std::string, EditEvidence> evidence_of_roots(const Plan& plan, const Tree& tree,
                                                      const HasChanged& has_changed) {
  std::map<std::string, EditEvidence> roots;
  for (const Root& root : tree.selection().roots()) roots[root.prefix].is_root_empty = true;

  for (const auto& [key, item] : plan.items) {
    if (!item.is_file_or_link()) continue;

    EditEvidence& root = roots[tree.selection().root_of(key)->prefix];
    if (item.disposal != Disposal::kNone) root.is_root_empty = false;
    if (is_stale(plan, has_changed, key)) root.has_stale_files = true;
  }
  return roots;
}

// Parents come before their children.
std::set<std::string> find_edits(const Plan& plan, const Tree& tree, const HasChanged& has_changed) {
  const std::map<std::string, EditEvidence> roots = evidence_of_roots(plan, tree, has_changed);
  std::set<std::string> edits;
  for (const auto& [key, item] : plan.items) {
    if (!item.differs()) continue;

    const std::string parent = tree.selection().parent_of(key);
    EditEvidence evidence = roots.at(tree.selection().root_of(key)->prefix);
    evidence.exists = item.exists();
    const auto is_stale_member = [&](const std::string& member) {
      return is_stale(plan, has_changed, member);
    };
    evidence.has_changed = has_changed(key) && std::ranges::none_of(database_files_of(key), is_stale_member);
    evidence.has_lost_parent = edits.contains(parent) && !plan.items.at(parent).is_directory();
    if (is_edit(evidence)) edits.insert(key);
  }
  return edits;
}

// True if a parent of the key has become a link to an outside directory. The store then keeps the key.
bool is_behind_outside_link(const Plan& plan, const Tree& tree, std::string key) {
  while (!(key = tree.selection().parent_of(key)).empty()) {
    const auto parent = plan.items.find(key);
    if (parent != plan.items.end() && parent->second.is_file_or_link())
      return target_of_link(tree, key).may_be_directory();
  }
  return false;
}

// A renamed file is no deletion. An older version counts as one, because `chown -R` makes a restored disk look edited.
void list_deleted_files(Plan& plan, const Tree& tree, const std::set<std::string>& edits) {
  std::set<std::optional<uint64_t>> present;
  for (const std::string& key : edits) present.insert(plan.items.at(key).local.digest);

  for (const std::string& key : edits) {
    const Plan::Item& item = plan.items.at(key);
    const bool is_deleted =
        item.stored && !item.stored->is_directory() && (!item.is_file_or_link() || item.is_older);
    if (is_deleted && !present.contains(item.stored->digest()) && !is_behind_outside_link(plan, tree, key))
      plan.deleted_files[key] = *item.stored;
  }
}

// A file that has only been renamed is not deleted. Files that an order covers have no items, and so count neither way.
std::string emptied_directory_of(const Plan& plan, const Tree& tree, const std::set<std::string>& edits) {
  std::multiset<std::optional<uint64_t>> arrived;
  for (const std::string& key : edits) arrived.insert(plan.items.at(key).local.digest);

  std::map<std::string, std::map<std::string, bool>> files_by_root;
  for (const auto& [key, item] : plan.items) {
    if (!item.stored || item.stored->is_directory()) continue;

    bool is_deleted = !item.is_file_or_link() && !is_behind_outside_link(plan, tree, key);
    if (const auto renamed = arrived.find(item.stored->digest()); is_deleted && renamed != arrived.end()) {
      arrived.erase(renamed);
      is_deleted = false;
    }
    files_by_root[tree.selection().root_of(key)->prefix][key] = is_deleted;
  }

  for (const auto& [root, files] : files_by_root) {
    if (std::string prefix = find_emptied_directory(root, files); !prefix.empty()) return prefix;
  }
  return "";
}

// True if the update would take a file back to another content than it has, although the other files keep their edits.
bool has_undone_content(const Plan& plan, const std::set<std::string>& edits) {
  return std::ranges::any_of(plan.items, [&](const auto& each) {
    const auto& [key, item] = each;
    if (!item.differs() || item.is_redundant || item.is_excluded || key.ends_with("-shm")) return false;
    if (item.stored ? item.local.digest == item.stored->digest() : item.is_directory()) return false;

    return std::ranges::none_of(database_files_of(key),
                                [&](const std::string& member) { return edits.contains(member); });
  });
}

bool exceeds_limits(const Plan& plan, const std::set<std::string>& edits, const Limits& limits) {
  uint64_t count = plan.head.count;
  uint64_t bytes = plan.head.bytes;
  for (const std::string& key : edits) {
    const Plan::Item& item = plan.items.at(key);
    if (item.unstorable == Cause::kTooLarge) return true;

    count = count + (item.exists() ? 1 : 0) - (item.stored ? 1 : 0);
    bytes = bytes + (item.is_file_or_link() ? item.local_size : 0) - (item.stored ? item.stored->size : 0);
  }
  return count > std::max(limits.count, plan.head.count) ||
         bytes > std::max(limits.total_bytes, plan.head.bytes);
}

bool is_paged_and_present(const Plan::Item& item) {
  return item.stored && item.stored->is_paged() && item.exists();
}

// An edit of a database may be in its WAL only. A reader changes the -shm file too.
bool has_changed_side_file(const Plan& plan, const HasChanged& has_changed, const std::string& key) {
  return std::ranges::any_of(database_files_of(key), [&](const std::string& member) {
    const auto item = plan.items.find(member);
    return !member.ends_with("-shm") && item != plan.items.end() && item->second.exists() &&
           has_changed(member);
  });
}

// A kept file needs its directories, also where the store has none.
void keep_parents(Plan& plan, const Tree& tree, const std::string& key) {
  for (std::string parent = tree.selection().parent_of(key); !parent.empty();
       parent = tree.selection().parent_of(parent)) {
    const auto item = plan.items.find(parent);
    if (item == plan.items.end() || (item->second.stored && item->second.stored->is_directory())) continue;

    plan.kept.insert(parent);
    plan.items.erase(item);
  }
}

void keep_local_state(Plan& plan, const Tree& tree, const std::string& key) {
  const std::optional<Tree::Found> found = tree.find(key);
  const bool is_directory = found && S_ISDIR(found->info.st_mode);
  plan.items.try_emplace(key);
  for (const std::string& member : is_directory ? std::vector{key} : with_side_files(plan, tree, key)) {
    for (std::string& each : drop_tree(plan, member)) plan.kept.insert(std::move(each));
  }
  if (found) keep_parents(plan, tree, key);
}

// A record without a birth is that of a file that had just been deleted.
bool is_recorded_file(const std::optional<Tree::Found>& found, const HeldFile& recorded) {
  if (!found) return recorded.birth == Birth();
  return found->place.birth() == recorded.birth && ctime_ns_of(found->info) >= recorded.not_before_ns;
}

// The administrator may have mounted the file's directory instead, or have copied the file into it. What the mount has hidden is older
// than the run.
bool has_mounted_file(const Tree& tree, const std::string& key, const codec::UnprotectedPath& mark) {
  if (tree.is_mounted_file(key)) return true;

  const std::optional<Tree::Found> found = tree.is_tracked(key) ? tree.find(key) : std::nullopt;
  const std::optional<uint64_t> run_began_ns = base::whole_number(mark.detail);
  return found && S_ISREG(found->info.st_mode) && run_began_ns &&
         std::cmp_greater_equal(ctime_ns_of(found->info), *run_began_ns);
}

bool is_empty(const Tree& tree, const Root& root) {
  const std::vector<ListedName> names = names_within(tree.open_directory(root.prefix));
  return std::ranges::none_of(
      names, [&](const ListedName& each) { return tree.is_tracked(root.prefix + each.name); });
}

}  // namespace

std::vector<std::string> drop_tree(Plan& plan, const std::string& key) {
  std::vector<std::string> keys = keys_below(plan.items, key + "/");
  keys.push_back(key);
  for (const std::string& each : keys) plan.items.erase(each);
  return keys;
}

bool has_marked_file(const Tree& tree, const std::string& key, const codec::UnprotectedPath& mark,
                     const HeldFiles& held, const std::optional<RunMarker>& stop) {
  if (mark.cause == Cause::kMountedFile) return has_mounted_file(tree, key, mark);

  const auto recorded = held.find(key);
  if (recorded == held.end() || !tree.selection().contains(key)) return false;
  if (is_recorded_file(tree.find(key), recorded->second)) return true;

  // A start script may create the link anew.
  if (mark.cause == Cause::kOutsideLink && target_of_link(tree, key).path == mark.detail) return true;
  return stop && stop->has_changed(tree, key) && !is_empty(tree, *tree.selection().root_of(key));
}

Status keep_held_files(Plan& plan, const Tree& tree, Store& store, const HeldFiles& held) {
  for (const auto& [key, mark] : plan.marks.marks) {
    if (tree.is_tracked(key)) keep_local_state(plan, tree, key);
  }

  for (const auto& [key, recorded] : held) {
    const std::optional<Tree::Found> found = tree.is_tracked(key) ? tree.find(key) : std::nullopt;
    if (!found || !recorded.has_changes || !is_recorded_file(found, recorded)) continue;

    DQLITE_TRY_VALUE(const HeldFile present, HeldFile::of(store, key, *found));
    if (present.stored_digest == recorded.stored_digest) keep_local_state(plan, tree, key);
  }
  return Status::ok();
}

bool keep_edits(Plan& plan, const Tree& tree, const RunMarker& stop, const HeldFiles& held,
                const Limits& limits) {
  // Files that were held back together differ without having changed, so an edit of one counts for all.
  const HasChanged has_changed = [&](const std::string& key) {
    const auto is_held = [&held](const std::string& member) { return held.contains(member); };
    const auto is_changed = [&](const std::string& member) { return stop.has_changed(tree, member); };
    const std::array<std::string, 4> members = database_files_of(key);
    if (const auto main = plan.items.find(members[0]);
        main != plan.items.end() && is_paged_and_present(main->second))
      return is_changed(members[0]) || has_changed_side_file(plan, is_changed, key);
    if (std::ranges::none_of(members, is_held)) return is_changed(key);

    // A missing side file counts as changed with its directory, which must not make a stale stored file an edit.
    const bool is_stored = plan.items.at(key).stored.has_value();
    return std::ranges::any_of(members, [&](const std::string& member) {
      return (member == key || is_held(member) || !is_stored) && is_changed(member);
    });
  };

  const std::set<std::string> edits = find_edits(plan, tree, has_changed);
  plan.emptied_directory = emptied_directory_of(plan, tree, edits);
  if (!do_edits_count({.follow_clean_stop = stop.is_clean(),
                       .are_all_edits = !has_undone_content(plan, edits),
                       .exceed_limits = exceeds_limits(plan, edits, limits),
                       .empty_a_directory = !plan.emptied_directory.empty()}))
    return false;

  plan.edited.assign(edits.begin(), edits.end());
  list_deleted_files(plan, tree, edits);

  for (const std::string& key : edits) {
    for (const std::string& member : with_side_files(plan, tree, key)) {
      plan.kept.insert(member);
      plan.items.erase(member);
    }
    keep_parents(plan, tree, key);
  }
  return true;
}

void skip_chosen_files(Plan& plan, const Tree& tree, const ChosenFiles& chosen) {
  for (const auto& [key, file] : chosen) {
    if (!file.is_in_place) continue;

    // The cluster may have changed the parents or the side files since the order, which its takeover then judges.
    const std::optional<Tree::Found> found = tree.find(key);
    if (!found || !S_ISDIR(found->info.st_mode)) {
      for (const std::string& member : database_files_of(key)) drop_tree(plan, member);
    }
    for (std::string each = key; !each.empty(); each = tree.selection().parent_of(each)) {
      if (each == key || found) plan.items.erase(each);
    }
  }
}

Status list_replaced_files(Plan& plan, Store& store, const ChosenFiles& chosen) {
  for (const auto& [key, file] : chosen) {
    DQLITE_TRY_VALUE(const std::optional<Entry> stored, store.find(key));
    if (!stored || stored->is_directory()) continue;

    // A local file with the stored version either stays, or is kept when it is cleared. A WAL changes a database without its main file.
    const auto item = plan.items.find(key);
    const bool is_here = item != plan.items.end() && item->second.local.digest == stored->digest();
    const bool has_new_commits = stored->is_paged() && file.is_in_place && chosen.contains(key + "-wal");
    if (!is_here || has_new_commits) plan.deleted_files[key] = *stored;
  }
  return Status::ok();
}

std::map<std::string, Plan::Item> keep_chosen_files(Plan& plan, const ChosenFiles& chosen) {
  std::map<std::string, Plan::Item> in_the_way;
  for (const auto& [key, file] : chosen) {
    plan.kept.insert(key);
    if (!file.is_in_place && !file.source.empty()) plan.put_back[key] = file.source;

    auto node = plan.items.extract(key);
    if (node.empty() || file.is_in_place) continue;

    // The item now says that the store has deleted the key.
    Plan::Item& item = node.mapped();
    if (item.stored && item.local.digest == item.stored->digest())
      item.applied = AppliedVersion{item.stored->digest()};
    const std::optional<uint64_t> known = item.applied ? std::optional(item.applied->digest) : std::nullopt;
    item.disposal = item.is_redundant ? Disposal::kDelete : dispose_of(item.local, std::nullopt, known);
    item.stored.reset();
    item.needs_attributes = false;
    in_the_way.insert(std::move(node));
  }
  return in_the_way;
}

}  // namespace dqlite::launcher::files
