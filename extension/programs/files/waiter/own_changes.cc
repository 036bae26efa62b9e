#include "extension/programs/files/waiter/own_changes.h"

#include <algorithm>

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
  const auto found = plan.items.find(key);
  if (found == plan.items.end()) return false;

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
      return !target_of_link(tree, key).outside_directory.empty();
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

bool is_empty(const Tree& tree, const Root& root) {
  const Result<Descriptor> directory = tree.open_directory(root.prefix);
  const Result<std::vector<ListedName>> names =
      directory.is_ok() ? list_directory(*directory, root.path) : directory.status();
  return !names.is_ok() || std::ranges::none_of(*names, [&](const ListedName& each) {
    return tree.is_tracked(root.prefix + each.name);
  });
}

}  // namespace

std::vector<std::string> drop_tree(Plan& plan, const std::string& key) {
  std::vector<std::string> keys = keys_below(plan.items, key + "/");
  keys.push_back(key);
  for (const std::string& each : keys) plan.items.erase(each);
  return keys;
}

bool has_marked_file(const Tree& tree, const std::string& key, const codec::UnprotectedPath& mark,
                     const HeldFiles& held, const std::optional<CleanStop>& stop) {
  const auto recorded = held.find(key);
  if (recorded == held.end() || !tree.selection().contains(key)) return false;
  if (is_recorded_file(tree.find(key), recorded->second)) return true;

  // A start script may create the link anew.
  if (mark.cause == Cause::kOutsideLink && target_of_link(tree, key).outside_directory == mark.detail)
    return true;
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

void keep_edits(Plan& plan, const Tree& tree, const CleanStop& stop, const HeldFiles& held) {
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
  plan.edited.assign(edits.begin(), edits.end());
  list_deleted_files(plan, tree, edits);

  for (const std::string& key : edits) {
    for (const std::string& member : with_side_files(plan, tree, key)) {
      plan.kept.insert(member);
      plan.items.erase(member);
    }
    keep_parents(plan, tree, key);
  }
}

}  // namespace dqlite::launcher::files
