#include "extension/programs/files/tree/tree.h"

#include <fcntl.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/io/node_files.h"
#include "codec/base/io/node_names.h"
#include "codec/base/io/small_file.h"
#include "codec/base/system/proc_files.h"
#include "codec/options/path_values.h"
#include "extension/programs/files/tree/output_files.h"

namespace dqlite::launcher::files {
namespace {

// Returns the names of which `name` may be a side file, and `name` itself. extension/node/README.md lists the side files.
std::vector<std::string> database_candidates(std::string name) {
  std::vector<std::string> names{name};
  name = names.emplace_back(main_file_of(name));
  for (const char* mark : {base::kCandidateSuffix, base::kChangedSuffix, base::kAsideSuffix}) {
    if (const size_t at = name.rfind(mark); at != std::string::npos) names.push_back(name.substr(0, at));
  }
  return names;
}

bool is_in_lost_and_found(const Selection& selection, const std::string& key) {
  const std::string_view relative = std::string_view(key).substr(selection.root_of(key)->prefix.size());
  return relative.substr(0, relative.find('/')) == "lost+found";
}

// Opens the directories of a walk. Siblings follow each other there, so their parent stays open.
class DirectoryOpener {
 public:
  explicit DirectoryOpener(const Tree& tree) : tree_(tree) {}

  Result<Descriptor> open(const std::string& prefix) {
    if (prefix == tree_.selection().root_of(prefix)->prefix) return tree_.open_directory(prefix);

    const std::string key = prefix.substr(0, prefix.size() - 1);
    if (std::string above = parent_prefix(key); above != parent_prefix_) {
      DQLITE_TRY_VALUE(parent_, tree_.open_directory(above));
      parent_prefix_ = std::move(above);
    }
    return open_subdirectory(parent_.get(), key.substr(parent_prefix_.size()), tree_.path_of(key));
  }

 private:
  const Tree& tree_;
  std::string parent_prefix_;
  Descriptor parent_;
};

std::optional<FileInfo> info_within(const Descriptor& directory, const std::string& name) {
  FileInfo info{};
  if (::fstatat(directory.get(), name.c_str(), &info, AT_SYMLINK_NOFOLLOW) != 0) return std::nullopt;
  return info;
}

// stat() would ask the server of a network file system.
bool is_no_directory(const std::string& path) {
  const Descriptor directory(::open(path.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
  return !directory.is_open() && errno == ENOTDIR;
}

}  // namespace

Result<Tree> Tree::open(Selection selection, const std::string& node_directory,
                        ListDatabases list_databases) {
  Tree tree;
  tree.selection_ = std::move(selection);
  tree.node_directory_ = node_directory.ends_with('/') ? node_directory : node_directory + "/";
  tree.list_databases_ = std::move(list_databases);

  for (const Root& root : tree.selection_.roots()) {
    Result<Directory> directory = Directory::open(root.path);
    if (directory.status().code() == Code::kNotFound)
      return Status(Code::kNotFound,
                    "the directory " + root.path + " of --files does not exist; create or mount it");
    DQLITE_TRY(directory);

    const std::string resolved = codec::without_links(root.path);
    tree.overlaps_node_ |=
        resolved.starts_with(tree.node_directory_) || tree.node_directory_.starts_with(resolved);
    tree.directories_.emplace(root.prefix, OpenRoot{std::move(*directory), resolved});
  }
  DQLITE_TRY(tree.refresh_databases());
  tree.refresh_mounts();
  return tree;
}

std::optional<std::string> Tree::key_of(const std::string& path) const {
  for (const auto& [prefix, root] : directories_) {
    if (path.starts_with(root.resolved)) return prefix + path.substr(root.resolved.size());
  }
  return std::nullopt;
}

Status Tree::check_in_place() const {
  for (const auto& [prefix, root] : directories_) {
    if (root.directory.is_in_place()) continue;
    return {
        Code::kPoisoned,
        "the directory " + root.directory.path() +
            " of --files was deleted, moved, mounted or unmounted; the stored files are kept, except those whose deletion was seen first, which any waiting machines keep for a day in dqlite-node/files-deleted"};
  }
  return Status::ok();
}

void Tree::refresh_mounts() {
  mounts_.clear();
  unstored_mounts_.clear();

  // Of several mounts at one path, the last one is visible.
  std::map<std::string, base::MountEntry> by_key;
  for (const base::MountEntry& mount : base::read_mounts()) {
    const std::optional<std::string> key = key_of(mount.path);
    if (!key || !selection_.contains(*key)) continue;

    mounts_[mount.id_and_device] = *key;
    by_key[*key] = mount;
  }

  for (const auto& [key, mount] : by_key) {
    // Opening a directory of autofs would mount it. The table also has mounts that a later one above them hides.
    const bool is_file = mount.type != "autofs" && is_no_directory(mount.path);
    if ((is_file || mount.is_read_only) && is_for_program(key) && base::is_mount_point(mount.path)) {
      unstored_mounts_[key] = {is_file, mount.is_read_only};
    }
    if (is_file || mount.is_read_only) continue;

    // A writable directory can be stored only together with its parents.
    for (std::string each = key; !each.empty(); each = selection_.parent_of(each)) track_mount(each);
  }
}

Status Tree::check_mounts() const {
  DQLITE_TRY(check_in_place());
  const auto changed_at = [this](const std::string& key) {
    return Status(Code::kPoisoned, "a file system was mounted or unmounted at " + path_of(key) +
                                       "; the stored files are kept");
  };

  std::map<std::string, std::string> missing = mounts_;
  std::map<std::string, bool> is_read_only;
  for (const base::MountEntry& mount : base::read_mounts()) {
    const bool is_known = missing.erase(mount.id_and_device) != 0;
    const std::optional<std::string> key = key_of(mount.path);
    if (!key || !is_for_program(*key)) continue;

    if (!is_known) return changed_at(*key);
    is_read_only[*key] = mount.is_read_only;
  }

  for (const auto& [key, mount] : unstored_mounts_) {
    const bool has_become_writable = mount.is_read_only && is_read_only.contains(key) && !is_read_only[key];
    if (has_become_writable) return changed_at(key);
  }

  for (const auto& [id, key] : missing) {
    if (is_for_program(key)) return changed_at(key);
  }
  return Status::ok();
}

// SQLite would apply a stored WAL to another machine's database, so the side files of a mounted file are left alone too.
const std::string* Tree::unstored_mount_of(const std::string& key) const {
  for (const auto& [top, mount] : unstored_mounts_) {
    if (!key.starts_with(top)) continue;

    const bool is_at_or_below = key.size() == top.size() || key[top.size()] == '/';
    if (is_at_or_below || (mount.is_file && main_file_of(key) == top)) return &top;
  }
  return nullptr;
}

bool Tree::is_mounted_file(const std::string& key) const {
  const auto mount = unstored_mounts_.find(key);
  return mount != unstored_mounts_.end() && mount->second.is_file;
}

Status Tree::refresh_databases() {
  // The launcher of a further unit may start at any time.
  outputs_.clear();
  for (const std::string& path : output_files(node_directory_.substr(0, node_directory_.size() - 1))) {
    if (const std::optional<std::string> key = key_of(path)) outputs_.insert(*key);
  }

  if (!overlaps_node_) return Status::ok();

  DQLITE_TRY_VALUE(const std::vector<std::string> names, list_databases_());
  databases_ = {names.begin(), names.end()};
  return Status::ok();
}

bool Tree::is_database_of_node(const std::string& path) const {
  if (!path.starts_with(node_directory_)) return false;

  const Result<std::vector<std::string>> names = list_databases_();
  return names.is_ok() && std::ranges::contains(*names, main_file_of(path).substr(node_directory_.size()));
}

void Tree::set_secrets(const std::vector<std::string>& paths) {
  secrets_.clear();
  secret_contents_.clear();
  for (const std::string& path : paths) {
    if (const std::optional<std::string> key = key_of(path); key && selection_.contains(*key))
      secrets_.insert(*key);
    if (std::string content = base::read_note(path); !content.empty() && !path.ends_with(".crt"))
      secret_contents_.push_back(std::move(content));
  }
}

std::string Tree::name_on_node(const std::string& key) const {
  if (!overlaps_node_) return "";

  const Root& root = *selection_.root_of(key);
  const std::string path = directories_.at(root.prefix).resolved + key.substr(root.prefix.size());
  return path.starts_with(node_directory_) ? path.substr(node_directory_.size()) : "";
}

bool Tree::is_for_program(const std::string& key) const {
  if (!selection_.contains(key) || secrets_.contains(key) || outputs_.contains(key)) return false;
  if (is_in_lost_and_found(selection_, key)) return false;

  const auto is_database = [this](const std::string& name) { return databases_.contains(name); };
  const std::string name = name_on_node(key);
  return name.empty() || std::ranges::none_of(database_candidates(name), is_database);
}

bool Tree::is_stored_empty(const std::string& key) const {
  return selection_.is_outermost_exclusion(key) && !is_in_lost_and_found(selection_, key) &&
         unstored_mount_of(key) == nullptr;
}

std::optional<std::string> Tree::plain_database_of(const std::string& key) const {
  const std::string name = name_on_node(key);
  if (name.empty()) return std::nullopt;

  for (const std::string& candidate : database_candidates(name)) {
    if (base::has_sqlite_header(node_directory_ + candidate))
      return key.substr(0, key.size() - (name.size() - candidate.size()));
  }
  return std::nullopt;
}

Result<Place> Tree::locate(const std::string& key) const {
  const Root& root = *selection_.root_of(key);
  return directory_of(root).locate(key.substr(root.prefix.size()));
}

Result<std::optional<Tree::Found>> Tree::Found::at(Result<Place> place) {
  if (place.status().code() == Code::kNotFound) return std::optional<Found>();
  DQLITE_TRY(place);

  DQLITE_TRY_VALUE(const std::optional<FileInfo> info, place->info());
  if (!info) return std::optional<Found>();
  return std::optional(Found{std::move(*place), *info});
}

std::optional<Tree::Found> Tree::find(const std::string& key) const {
  Result<std::optional<Found>> found = examine(key);
  if (!found.is_ok()) return std::nullopt;
  return std::move(*found);
}

Result<Descriptor> Tree::open_directory(const std::string& prefix) const {
  const Root& root = *selection_.root_of(prefix);
  return directory_of(root).open_directory(prefix.substr(root.prefix.size()));
}

std::string Tree::path_of(const std::string& key) const {
  const Root& root = *selection_.root_of(key);
  return root.path + "/" + key.substr(root.prefix.size());
}

Status Tree::walk(const std::string& prefix, const Visitor& visitor) const {
  const bool wants_files = visitor.key || visitor.examined || visitor.temporary;
  DirectoryOpener opener(*this);
  for (std::vector<std::string> pending{prefix}; !pending.empty();) {
    const std::string current = std::move(pending.back());
    pending.pop_back();

    const Result<Descriptor> directory = opener.open(current);
    Status visited = directory.status();
    if (visited.is_ok() && visitor.directory) visited = visitor.directory(current, *directory);

    Result<std::vector<ListedName>> names =
        visited.is_ok() ? list_directory(*directory, path_of(current)) : visited;
    if (names.status().code() == Code::kNotFound) continue;
    if (is_unreadable(names.status()) && current != selection_.root_of(current)->prefix) {
      if (visitor.unreadable) visitor.unreadable(current.substr(0, current.size() - 1));
      continue;
    }
    DQLITE_TRY(names);

    // Visitors look the keys up in large maps. In the order of a listing, almost each step of such a lookup would miss the cache.
    std::ranges::sort(*names, {}, &ListedName::name);
    for (const ListedName& each : *names) {
      if (!each.is_directory && !wants_files) continue;

      const std::string key = current + each.name;
      if (visitor.temporary && each.name.starts_with(kTemporaryPrefix)) visitor.temporary(key);
      if (visitor.excluded && each.is_directory && is_stored_empty(key)) visitor.excluded(key);
      if (each.is_directory ? !is_tracked(key) : !is_tracked_file(key)) continue;

      if (visitor.key) visitor.key(key);
      if (visitor.examined) visitor.examined(key, info_within(*directory, each.name));
      if (each.is_directory) pending.push_back(key + "/");
    }
  }
  return Status::ok();
}

}  // namespace dqlite::launcher::files
