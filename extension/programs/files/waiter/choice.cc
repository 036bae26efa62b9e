#include "extension/programs/files/waiter/choice.h"

#include <algorithm>
#include <set>

#include "codec/base/text/lists.h"
#include "extension/programs/files/local/aside_files.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/store/marks.h"
#include "extension/programs/files/tree/local_content.h"

namespace dqlite::launcher::files {
namespace {

constexpr size_t kMaxNamedConflicts = 10;

// Returns 0 if the key is missing.
using StoredDigest = std::function<Result<uint64_t>(const std::string& key)>;

uint64_t directory_digest() {
  return Entry{S_IFDIR}.digest();
}

// SQLite rebuilds such a file, and a mere reader changes it.
bool is_wal_index(const std::string& key) {
  return key.ends_with("-shm") && main_file_of(key) != key;
}

// A special file is never stored, so it counts as missing.
Result<uint64_t> digest_of_found(const std::optional<Tree::Found>& found) {
  if (!found ||
      !(S_ISREG(found->info.st_mode) || S_ISDIR(found->info.st_mode) || S_ISLNK(found->info.st_mode)))
    return uint64_t{0};

  const std::optional<uint64_t> digest = read_digest(found->place, found->info);
  if (!digest)
    return Status(Code::kRefused, "cannot read " + found->place.path + "; change its owner or permissions");
  return *digest;
}

Result<std::optional<Tree::Found>> find_aside(const std::string& aside_directory, const std::string& source) {
  const Result<Directory> aside = Directory::open(aside_directory);
  return Tree::Found::at(aside.is_ok() ? aside->locate(source) : aside.status());
}

StoredDigest digests_in(Store& store) {
  return [&store](const std::string& key) -> Result<uint64_t> {
    DQLITE_TRY_VALUE(const std::optional<Entry> entry, store.find(key));
    return entry ? entry->digest() : 0;
  };
}

// Returns the other files of a database that exist here or in the store. A directory with such a name is unrelated.
Result<std::vector<std::string>> companions_of(const Tree& tree, const StoredDigest& stored_digest,
                                               const std::string& key) {
  std::vector<std::string> keys;
  for (const std::string& member : database_files_of(key)) {
    if (member == key || !tree.is_tracked_file(member)) continue;

    const std::optional<Tree::Found> found = tree.find(member);
    DQLITE_TRY_VALUE(const uint64_t stored, stored_digest(member));
    const bool is_directory = (found && S_ISDIR(found->info.st_mode)) || stored == directory_digest();
    if ((found || stored != 0) && !is_directory) keys.push_back(member);
  }
  return keys;
}

// --- the files that must go together ---

// The base is 0, so this is a conflict if the store has the key.
ChosenFile implied_by(const ChosenFile& file, const std::string& key, uint64_t digest) {
  return {.key = key, .digest = digest, .is_forced = file.is_forced, .is_in_place = file.is_in_place};
}

// SQLite would apply another version's WAL or journal to a chosen database.
Status add_companions(const Tree& tree, const StoredDigest& stored_digest, ChosenFiles& files) {
  for (const auto& [key, file] : ChosenFiles(files)) {
    if (file.digest == directory_digest() || (file.digest == 0 && file.base == directory_digest())) continue;

    DQLITE_TRY_VALUE(const std::vector<std::string> members, companions_of(tree, stored_digest, key));
    for (const std::string& member : members) {
      if (files.contains(member)) continue;

      DQLITE_TRY_VALUE(const uint64_t digest,
                       digest_of_found(file.is_in_place ? tree.find(member) : std::nullopt));
      files[member] = implied_by(file, member, digest);
    }
  }
  return Status::ok();
}

Status add_parents(const Tree& tree, const StoredDigest& stored_digest, ChosenFiles& files) {
  for (const auto& [key, file] : ChosenFiles(files)) {
    if (file.digest == 0) continue;

    const Selection& selection = tree.selection();
    for (std::string parent = selection.parent_of(key); !parent.empty();
         parent = selection.parent_of(parent)) {
      DQLITE_TRY_VALUE(const uint64_t stored, stored_digest(parent));
      const uint64_t result = files.contains(parent) ? files[parent].digest : stored;
      if (result != directory_digest()) files[parent] = implied_by(file, parent, directory_digest());
    }
  }
  return Status::ok();
}

// A deleted directory stays if the store has other files in it. One that a file has replaced cannot stay.
Status settle_removed_directories(Store& store, ChosenFiles& files) {
  const ChosenFiles before = files;
  for (auto each = before.rbegin(); each != before.rend(); ++each) {
    const ChosenFile& file = each->second;
    if (file.digest == directory_digest()) continue;

    std::vector<std::string> others;
    DQLITE_TRY(store.list(file.key + "/", [&](const std::string& key, const std::optional<Entry>&) {
      if (!files.contains(key)) others.push_back(key);
    }));
    if (file.digest == 0 && !others.empty()) {
      files.erase(file.key);
      continue;
    }
    for (const std::string& key : others) files[key] = implied_by(file, key, 0);
  }
  return Status::ok();
}

// Makes the result a state that directories can have. Returns the keys that need --force.
Result<std::vector<std::string>> complete_choice(const Tree& tree, Store* store,
                                                 const StoredDigest& stored_digest, ChosenFiles& files) {
  DQLITE_TRY(add_companions(tree, stored_digest, files));
  DQLITE_TRY(add_parents(tree, stored_digest, files));
  if (store != nullptr) DQLITE_TRY(settle_removed_directories(*store, files));
  std::erase_if(files, [&tree](const auto& each) { return !tree.is_tracked(each.first); });

  std::vector<std::string> conflicts;
  for (const auto& [key, file] : files) {
    DQLITE_TRY_VALUE(const uint64_t stored, stored_digest(key));
    if (needs_force({file.digest, file.base, stored, file.may_be_damaged}) && !is_wal_index(key))
      conflicts.push_back(key);
  }
  return conflicts;
}

// --- finding the changes ---

class ChoiceFinder {
 public:
  ChoiceFinder(const Tree& tree, Store* store, AppliedState& applied, const ChoiceSettings& settings)
      : tree_(tree), store_(store), applied_(applied), settings_(settings) {}

  Result<Choice> find() {
    DQLITE_TRY(applied_.check_mounts(tree_));
    RunRecord record(applied_);
    const ProgramEnd end = settings_.program_end;
    DQLITE_TRY_VALUE(may_have_lost_writes_,
                     record.may_have_lost_writes(settings_.boot, end == ProgramEnd::kKilled));
    DQLITE_TRY_VALUE(was_interrupted_,
                     record.may_have_lost_writes(settings_.boot, end != ProgramEnd::kExited));
    DQLITE_TRY_VALUE(has_unfinished_update_, applied_.has_unfinished_update());
    DQLITE_TRY(read_newer_keys());

    DQLITE_TRY_VALUE(const std::set<std::string> keys, list_keys());
    for (const std::string& key : keys) DQLITE_TRY(maybe_add_in_place(key));

    // The names of the directories begin with their time, so a newer version replaces an older one.
    std::set<std::string> sources;
    for (const std::string& path : settings_.aside_paths) DQLITE_TRY(list_aside(path, sources));
    for (const std::string& source : sources) DQLITE_TRY(maybe_add_aside(source));

    DQLITE_TRY_VALUE(choice_.conflicts, complete_choice(tree_, store_, stored_digest_, choice_.files));
    for (auto& [key, file] : choice_.files) file.boot = settings_.boot;
    DQLITE_TRY(list_changes());
    return std::move(choice_);
  }

 private:
  Result<uint64_t> stored_digest(const std::string& key) {
    if (store_ != nullptr) return digests_in(*store_)(key);

    DQLITE_TRY_VALUE(const std::optional<AppliedVersion> version, applied_.find(key));
    return version ? version->digest : 0;
  }

  Status read_newer_keys() {
    DQLITE_TRY_VALUE(const Position position, applied_.position());
    if (store_ == nullptr) return Status::ok();

    return store_->changes_since(
        position.version,
        [this](const std::string& key, const std::optional<Entry>&) { newer_keys_.insert(key); });
  }

  Result<std::set<std::string>> list_keys() {
    std::set<std::string> keys;
    const auto add = [&](const std::string& key) {
      if (tree_.is_tracked(key)) keys.insert(key);
    };
    for (const std::string& top : settings_.keys) {
      for (const std::string& member : database_files_of(top)) add(member);
      DQLITE_TRY(tree_.walk(top + "/", {.key = add}));
    }

    DQLITE_TRY(applied_.list([&](const std::string& key, const AppliedVersion&) {
      if (std::ranges::any_of(settings_.keys, std::bind_front(is_at_or_below, key))) add(key);
    }));
    return keys;
  }

  // --- in the selected directories ---

  Result<ChosenFile> read_in_place(const std::string& key, const std::optional<Tree::Found>& found) {
    DQLITE_TRY_VALUE(const std::optional<AppliedVersion> version, applied_.find(key));
    DQLITE_TRY_VALUE(const uint64_t digest, digest_of_found(found));
    const bool may_be_torn =
        may_have_lost_writes_ || (was_interrupted_ && found && may_have_half_transaction(found->place));
    if (!version)
      return ChosenFile{
          .key = key, .digest = digest, .may_be_damaged = may_be_torn, .is_forced = settings_.is_forced};

    // A version without a signature may only have been about to be written by an update.
    const bool is_vacant = !found || found->info.st_size == 0 || is_placeholder(found->place, found->info);
    const bool may_be_damaged =
        may_be_torn || (has_unfinished_update_ && (version->signature == 0 || is_vacant));
    return ChosenFile{key, digest, version->digest, may_be_damaged, settings_.is_forced};
  }

  Status maybe_add_in_place(const std::string& key) {
    if (choice_.files.contains(key) || is_wal_index(key)) return Status::ok();

    DQLITE_TRY_VALUE(const std::optional<Tree::Found> found, tree_.examine(key));
    DQLITE_TRY_VALUE(const std::optional<AppliedVersion> version, applied_.find(key));
    if (found && version && version->signature == signature_of(found->info)) return Status::ok();

    // Docker creates an empty file to mount another one on, and leaves it behind.
    const bool is_empty_file = found && S_ISREG(found->info.st_mode) && found->info.st_size == 0;
    DQLITE_TRY_VALUE(const bool was_mounted, applied_.was_mount_point(tree_.path_of(key)));
    DQLITE_TRY_VALUE(const bool can_be_stored, is_storable(key));
    if (!can_be_stored || (is_empty_file && was_mounted)) {
      choice_.left_out.push_back(tree_.path_of(key));
      return Status::ok();
    }

    DQLITE_TRY_VALUE(const ChosenFile file, read_in_place(key, found));
    DQLITE_TRY_VALUE(const bool has_content, has_new_content(file, found));
    DQLITE_TRY_VALUE(const bool has_mode_or_owner, has_new_attributes(file, found));
    if (!has_content && !has_mode_or_owner) return Status::ok();

    if (file.digest == 0) {
      DQLITE_TRY_VALUE(const bool counts, does_deletion_count(file));
      if (!counts) choice_.ignored_deletions.push_back(key);
      if (!counts) return Status::ok();
    }

    if (!has_content) new_attributes_.insert(key);
    return add_in_place(file);
  }

  Status add_in_place(const ChosenFile& file) {
    ChosenFiles group{{file.key, file}};
    const bool is_directory =
        file.digest == directory_digest() || (file.digest == 0 && file.base == directory_digest());
    DQLITE_TRY_VALUE(const std::vector<std::string> members, companions_of(tree_, stored_digest_, file.key));
    for (const std::string& member : is_directory ? std::vector<std::string>() : members) {
      DQLITE_TRY_VALUE(group[member], read_in_place(member, tree_.find(member)));
    }

    // A changed side file must not cause the deletion of its database.
    if (!std::ranges::contains(choice_.ignored_deletions, main_file_of(file.key))) choice_.files.merge(group);
    return Status::ok();
  }

  // The holder would keep the stored files of a directory that a link to another disk has replaced.
  Result<bool> is_storable(const std::string& key) {
    for (std::string each = key; !each.empty(); each = tree_.selection().parent_of(each)) {
      const std::optional<Tree::Found> found = tree_.find(each);
      if (!found || !S_ISLNK(found->info.st_mode)) continue;

      DQLITE_TRY_VALUE(const uint64_t stored, stored_digest(each));
      if (stored == directory_digest() && target_of_link(tree_, each).may_be_directory()) return false;
    }

    return std::ranges::none_of(database_files_of(key), [this](const std::string& member) {
      const std::optional<Tree::Found> found = tree_.is_tracked(member) ? tree_.find(member) : std::nullopt;
      return found && why_unstorable(tree_, *found, settings_.limits);
    });
  }

  Result<bool> has_new_content(const ChosenFile& file, const std::optional<Tree::Found>& found) {
    DQLITE_TRY_VALUE(const uint64_t stored, stored_digest(file.key));
    if (!is_own_change({file.digest, file.base, stored})) return false;

    const std::string main_key = main_file_of(file.key);
    const std::optional<Tree::Found> main = tree_.is_tracked(main_key) ? tree_.find(main_key) : std::nullopt;
    if (!main || !S_ISREG(main->info.st_mode) || file.digest == directory_digest()) return true;

    // A tool that only reads a database leaves an empty WAL.
    if (main_key != file.key && file.base == 0 && found && found->info.st_size == 0) return false;

    // A database that is stored page by page has one digest together with its side files.
    DQLITE_TRY_VALUE(const std::optional<AppliedVersion> version, applied_.find(main_key));
    DQLITE_TRY_VALUE(const uint64_t stored_main, stored_digest(main_key));
    const std::optional<uint64_t> pages = read_paged_digest(main->place, settings_.limits.database_bytes);
    return !pages || is_own_change({*pages, version ? version->digest : 0, stored_main});
  }

  // The record has no attributes, so they are compared only with a stored entry that has not changed since.
  Result<bool> has_new_attributes(const ChosenFile& file, const std::optional<Tree::Found>& found) {
    if (!found || store_ == nullptr || has_unfinished_update_ || newer_keys_.contains(file.key)) return false;

    DQLITE_TRY_VALUE(const std::optional<Entry> stored, store_->find(file.key));
    if (!stored || file.base != stored->digest()) return false;
    if (!has_mode(found->info, *stored) || !has_extended_attributes(found->place, found->info, *stored))
      return true;

    // A directory has no signature that would show a change, and its owner may differ between the machines.
    return stored->is_file() && !has_owners(found->info, *stored);
  }

  Result<bool> has_no_files(const std::string& prefix) {
    if (const auto known = is_empty_.find(prefix); known != is_empty_.end()) return known->second;

    bool is_empty = true;
    DQLITE_TRY(tree_.walk(prefix, {.key = [&](const std::string& key) {
                            const std::optional<Tree::Found> found =
                                is_empty ? tree_.find(key) : std::nullopt;
                            if (found && !S_ISDIR(found->info.st_mode)) is_empty = false;
                          }}));
    return is_empty_[prefix] = is_empty;
  }

  // An empty or unmounted directory is no deletion.
  Result<bool> does_deletion_count(const ChosenFile& file) {
    const Selection& selection = tree_.selection();
    bool counts = settings_.takes_deletions;
    for (std::string each = file.key; !each.empty(); each = selection.parent_of(each)) {
      // The content of a directory goes with it if a chosen file has replaced it.
      const auto chosen = choice_.files.find(each);
      counts |= chosen != choice_.files.end() && chosen->second.digest != 0 &&
                chosen->second.digest != directory_digest();

      DQLITE_TRY_VALUE(const bool was_mounted, applied_.was_mount_point(tree_.path_of(each)));
      DQLITE_TRY_VALUE(const bool is_unmounted, was_mounted ? has_no_files(each + "/") : Result<bool>(false));
      if (is_unmounted) return false;
    }

    DQLITE_TRY_VALUE(const bool is_root_empty, has_no_files(selection.root_of(file.key)->prefix));
    return counts && !is_root_empty;
  }

  // --- among the files that were moved aside ---

  Status list_aside(const std::string& path, std::set<std::string>& sources) {
    DQLITE_TRY_VALUE(const Directory aside, Directory::open(settings_.aside_directory));
    const std::string prefix = path.empty() ? "" : path + "/";
    const Result<Descriptor> directory = aside.open_directory(prefix);
    if (directory.status().code() == Code::kNotFound) {
      for (const std::string& member : database_files_of(path)) sources.insert(member);
      return Status::ok();
    }
    DQLITE_TRY(directory);

    DQLITE_TRY_VALUE(const std::vector<ListedName> names,
                     list_directory(*directory, aside.path() + "/" + path));
    for (const ListedName& each : names) {
      if (each.is_directory) DQLITE_TRY(list_aside(prefix + each.name, sources));
      if (!each.is_directory) sources.insert(prefix + each.name);
    }
    return Status::ok();
  }

  // Returns an empty text if no stored file can have that path.
  [[nodiscard]] std::string key_of_source(const std::string& source) const {
    const size_t slash = source.find('/');
    if (slash == std::string::npos) return "";

    for (const std::string& key : {source.substr(slash), "." + source.substr(slash)}) {
      if (tree_.is_tracked_file(key)) return key;
    }
    return "";
  }

  // True for what a crash has left of a large database: its WAL without the main file, or its differing pages.
  Result<bool> is_part_of_database(const std::string& key, const std::string& source) {
    if (key.ends_with(kDifferingPagesEnding)) {
      DQLITE_TRY_VALUE(const uint64_t database,
                       stored_digest(key.substr(0, key.rfind(kDifferingPagesEnding))));
      return database != 0;
    }
    if (main_file_of(key) == key) return false;

    DQLITE_TRY_VALUE(const uint64_t stored_main, stored_digest(main_file_of(key)));
    DQLITE_TRY_VALUE(const std::optional<Tree::Found> main,
                     find_aside(settings_.aside_directory, main_file_of(source)));
    return !main && (stored_main != 0 || choice_.files.contains(main_file_of(key)));
  }

  Status maybe_add_aside(const std::string& source) {
    DQLITE_TRY_VALUE(const std::optional<Tree::Found> found, find_aside(settings_.aside_directory, source));
    if (!found || S_ISDIR(found->info.st_mode)) return Status::ok();

    const std::string key = key_of_source(source);
    DQLITE_TRY_VALUE(const bool is_part, key.empty() ? Result<bool>(true) : is_part_of_database(key, source));
    const bool is_storable = !is_part && !why_unstorable(tree_, *found, settings_.limits);
    DQLITE_TRY_VALUE(const uint64_t digest, is_storable ? digest_of_found(found) : Result(uint64_t{0}));
    if (digest == 0) {
      choice_.left_out.push_back(found->place.path);
      return Status::ok();
    }

    // The main file comes first. Another version of it takes its side files along, and a file takes the content of a directory.
    if (main_file_of(key) == key) {
      for (const std::string& member : database_files_of(key)) choice_.files.erase(member);
    }
    for (const std::string& below : keys_below(choice_.files, key + "/")) choice_.files.erase(below);

    DQLITE_TRY_VALUE(const uint64_t base, applied_.base_of_aside(key, digest));
    choice_.files[key] = {.key = key,
                          .digest = digest,
                          .base = base,
                          .may_be_damaged = base == kUnknownBase,
                          .is_forced = settings_.is_forced,
                          .is_in_place = false,
                          .source = source};
    return Status::ok();
  }

  Status list_changes() {
    using Change = Choice::Change;
    for (const auto& [key, file] : choice_.files) {
      DQLITE_TRY_VALUE(const uint64_t stored, stored_digest(key));
      if (new_attributes_.contains(key)) {
        choice_.changes[key] = Change::kAttributes;
      } else if (file.digest != stored && !is_wal_index(key)) {
        choice_.changes[key] = file.digest == 0 ? Change::kDeleted
                               : stored == 0    ? Change::kAdded
                                                : Change::kReplaced;
      }
    }
    return Status::ok();
  }

  const Tree& tree_;
  Store* const store_;
  AppliedState& applied_;
  const ChoiceSettings& settings_;
  const StoredDigest stored_digest_ = std::bind_front(&ChoiceFinder::stored_digest, this);

  bool may_have_lost_writes_ = false;
  bool was_interrupted_ = false;  // also true if the program has died together with its launcher
  bool has_unfinished_update_ = false;
  std::set<std::string> newer_keys_;      // those that the store has changed since this machine's last update
  std::map<std::string, bool> is_empty_;  // by prefix
  std::set<std::string> new_attributes_;  // the keys whose content is unchanged
  Choice choice_;
};

// --- confirming ---

Status refuse_chosen(const std::string& path, const std::string& cause) {
  return {Code::kRefused, path + " " + cause};
}

// Sets `is_in_place` if an earlier takeover has put the file back.
Status confirm_chosen_file(const Tree& tree, uint64_t stored, const ChoiceSettings& settings,
                           ChosenFile& file) {
  const std::string path = tree.path_of(file.key);
  DQLITE_TRY_VALUE(const std::optional<Tree::Found> found, tree.examine(file.key));
  const bool is_storable = !found || !why_unstorable(tree, *found, settings.limits);
  if (!is_storable && file.is_in_place)
    return refuse_chosen(path, "cannot be stored: it is unreadable for the user of dqlite-run, or too large");

  DQLITE_TRY_VALUE(const uint64_t present, is_storable ? digest_of_found(found) : Result(kUnknownBase));
  file.is_in_place |= present == file.digest;
  if (file.is_in_place) {
    // The administrator may have corrected a file once more. After a reboot, a power failure may have truncated it instead.
    const bool is_same_boot = file.boot == settings.boot && file.boot != 0;
    const auto is_file = [](uint64_t digest) { return digest != 0 && digest != directory_digest(); };
    const bool is_later_edit = is_same_boot && is_file(present) && is_file(file.digest) &&
                               is_own_change({present, file.base, stored});
    if (present == file.digest || is_later_edit || is_wal_index(file.key)) return Status::ok();
    return refuse_chosen(
        path, "was restored or changed after it was chosen; look for it in " + settings.aside_directory);
  }
  if (file.source.empty()) return Status::ok();

  DQLITE_TRY_VALUE(const std::optional<Tree::Found> source,
                   find_aside(settings.aside_directory, file.source));
  DQLITE_TRY_VALUE(const uint64_t kept, digest_of_found(source));
  if (kept == file.digest) return Status::ok();
  return refuse_chosen(settings.aside_directory + "/" + file.source,
                       "was moved or changed after it was chosen");
}

}  // namespace

Result<Choice> find_choice(const Tree& tree, Store* store, AppliedState& applied,
                           const ChoiceSettings& settings) {
  return ChoiceFinder(tree, store, applied, settings).find();
}

Result<ChosenFiles> confirm_choice(const Tree& tree, Store& store, const std::vector<ChosenFile>& ordered,
                                   const ChoiceSettings& settings) {
  const StoredDigest stored_digest = digests_in(store);
  ChosenFiles files;
  for (const ChosenFile& file : ordered) {
    if (tree.is_tracked(file.key) && (file.source.empty() || is_plain_path(file.source)))
      files[file.key] = file;
  }

  // The program may have run elsewhere since the order.
  DQLITE_TRY_VALUE(std::vector<std::string> conflicts, complete_choice(tree, &store, stored_digest, files));
  std::erase_if(conflicts, [&files](const std::string& key) { return files.at(key).is_forced; });
  if (!conflicts.empty()) return Status(Code::kRefused, conflict_text(tree, conflicts));

  for (auto& [key, file] : files) {
    DQLITE_TRY_VALUE(const uint64_t stored, stored_digest(key));
    DQLITE_TRY(confirm_chosen_file(tree, stored, settings, file));
  }
  return files;
}

std::string conflict_text(const Tree& tree, const std::vector<std::string>& keys) {
  return "the cluster has changed " +
         base::name_list(keys, kMaxNamedConflicts, std::bind_front(&Tree::path_of, &tree)) +
         " since this machine's version was made, or a crash may have damaged that version; repeat the change on the "
         "stored version, choose other paths or, to replace the stored version, add --force";
}

}  // namespace dqlite::launcher::files
