#include "extension/launcher/files/tree.h"

#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "codec/base/node_files.h"
#include "vfs/options/path_values.h"

namespace dqlite::launcher::files {
namespace {

// Returns the names of which `name` may be a side file, and `name` itself. extension/node/README.md lists the side files.
std::vector<std::string> database_candidates(std::string name) {
  std::vector<std::string> names{name};
  for (const std::string_view ending : {"-journal", "-wal", "-shm"}) {
    if (name.ends_with(ending)) names.push_back(name.erase(name.size() - ending.size()));
  }
  for (const char* mark : {".dqlite-adopting", ".changed-", ".aside-"}) {
    if (const size_t at = name.rfind(mark); at != std::string::npos) names.push_back(name.substr(0, at));
  }
  return names;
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

    const std::string resolved = vfs::without_links(root.path);
    tree.overlaps_node_ |=
        resolved.starts_with(tree.node_directory_) || tree.node_directory_.starts_with(resolved);
    tree.directories_.emplace(root.prefix, OpenRoot{std::move(*directory), resolved});
  }
  DQLITE_TRY(tree.refresh_databases());
  return tree;
}

Status Tree::check_in_place() const {
  for (const auto& [prefix, root] : directories_) {
    if (root.directory.is_in_place()) continue;
    return {Code::kPoisoned,
            "the directory " + root.directory.path() +
                " of --files was deleted, moved, mounted or unmounted; its stored files are kept"};
  }
  return Status::ok();
}

Status Tree::refresh_databases() {
  if (!overlaps_node_) return Status::ok();

  DQLITE_TRY_VALUE(const std::vector<std::string> names, list_databases_());
  databases_ = {names.begin(), names.end()};
  return Status::ok();
}

std::string Tree::name_on_node(const std::string& key) const {
  if (!overlaps_node_) return "";

  const Root& root = *selection_.root_of(key);
  const std::string path = directories_.at(root.prefix).resolved + key.substr(root.prefix.size());
  return path.starts_with(node_directory_) ? path.substr(node_directory_.size()) : "";
}

bool Tree::is_tracked(const std::string& key) const {
  if (!selection_.contains(key)) return false;

  const auto is_database = [this](const std::string& name) { return databases_.contains(name); };
  return std::ranges::none_of(database_candidates(name_on_node(key)), is_database);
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

std::optional<Tree::Found> Tree::find(const std::string& key) const {
  Result<Place> place = locate(key);
  if (!place.is_ok()) return std::nullopt;

  const Result<std::optional<FileInfo>> info = place->info();
  if (!info.is_ok() || !*info) return std::nullopt;
  return Found{std::move(*place), **info};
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
  for (std::vector<std::string> pending{prefix}; !pending.empty();) {
    const std::string current = std::move(pending.back());
    pending.pop_back();

    const Result<Descriptor> directory = open_directory(current);
    Status visited = directory.status();
    if (visited.is_ok() && visitor.directory) visited = visitor.directory(current, *directory);

    const Result<std::vector<ListedName>> names =
        visited.is_ok() ? list_directory(*directory, path_of(current)) : visited;
    if (names.status().code() == Code::kNotFound) continue;
    DQLITE_TRY(names);

    for (const ListedName& each : *names) {
      const std::string key = current + each.name;
      if (visitor.temporary && each.name.starts_with(kTemporaryPrefix)) visitor.temporary(key);
      if (!is_tracked(key)) continue;

      if (visitor.key) visitor.key(key);
      if (each.is_directory) pending.push_back(key + "/");
    }
  }
  return Status::ok();
}

Status check_access(const Selection& selection, const std::string& node_directory) {
  DQLITE_TRY_VALUE(const Tree tree,
                   Tree::open(selection, node_directory, [] { return std::vector<std::string>(); }));
  Status outcome;
  const auto check_file = [&](const std::string& key) {
    const std::optional<Tree::Found> found = tree.find(key);
    if (!found || !S_ISREG(found->info.st_mode)) return;

    const std::string& path = found->place.path;
    if (::access(path.c_str(), R_OK) != 0 && errno != ENOENT) outcome = failed_to("read", path);
  };

  for (const Root& root : selection.roots()) {
    if (::access(root.path.c_str(), W_OK) != 0) return failed_to("write to", root.path);
    DQLITE_TRY(tree.walk(root.prefix, {.key = check_file}));
  }
  if (outcome.is_ok()) return outcome;
  return {outcome.code(), outcome.message() + "; change its owner, or leave it out with --files-exclude"};
}

}  // namespace dqlite::launcher::files
