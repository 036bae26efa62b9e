#include "extension/programs/files/tree/selection.h"

#include <fnmatch.h>

#include <algorithm>

#include "codec/base/io/node_names.h"
#include "codec/base/text/quoting.h"
#include "codec/options/path_values.h"

namespace dqlite::launcher::files {
namespace {

// Returns an absolute path that ends with one slash.
std::string with_final_slash(const std::string& path) {
  return path.ends_with('/') ? path : path + "/";
}

std::string without_final_slashes(std::string path) {
  path.erase(path.find_last_not_of('/') + 1);
  return path;
}

bool is_reserved_name(std::string_view name) {
  return name.substr(0, name.find('.')) == base::kNodeDirectoryName || name.starts_with(kTemporaryPrefix);
}

}  // namespace

bool is_plain_path(std::string_view path) {
  if (path.contains('\0')) return false;
  for (;;) {
    const std::string_view name = path.substr(0, path.find('/'));
    if (name.empty() || name == "." || name == "..") return false;
    if (name.size() == path.size()) return true;
    path.remove_prefix(name.size() + 1);
  }
}

std::string relative_path_of(const std::string& key) {
  return key.substr(std::min<size_t>(key.starts_with("./") ? 2 : 1, key.size()));
}

std::string main_file_of(const std::string& key) {
  for (const std::string_view ending : {"-journal", "-shm", "-wal"}) {
    if (!key.ends_with(ending)) continue;

    std::string main = key.substr(0, key.size() - ending.size());
    if (is_plain_path(main.substr(parent_prefix(main).size()))) return main;
  }
  return key;
}

std::array<std::string, 4> database_files_of(const std::string& key) {
  const std::string main = main_file_of(key);
  return {main, main + "-journal", main + "-shm", main + "-wal"};
}

Result<Selection> Selection::of(const std::vector<std::string>& directories,
                                const std::vector<std::string>& patterns,
                                const std::string& database_directory) {
  Selection selection;
  for (const std::string& typed : directories)
    DQLITE_TRY(selection.add_root(typed, database_directory).in("invalid --files '" + typed + "'"));
  for (const std::string& typed : patterns)
    DQLITE_TRY(selection.add_exclusion(typed).in("invalid --files-exclude '" + typed + "'"));

  std::ranges::sort(selection.roots_, {}, &Root::prefix);
  std::ranges::sort(selection.exclusions_, {},
                    [](const Exclusion& each) { return std::pair(each.prefix, each.pattern); });
  return selection;
}

Status Selection::add_root(const std::string& typed, const std::string& database_directory) {
  if (typed.empty()) return {Code::kInvalid, "expected a directory"};

  const std::string path = without_final_slashes(codec::normal_path(codec::with_home(typed)));
  std::error_code ignored;
  if (path.empty())
    return {Code::kInvalid, "that is the whole file system; name the application's directories"};
  if (!std::filesystem::is_directory(path, ignored) && std::filesystem::exists(path, ignored))
    return {Code::kInvalid, "it is not a directory; name the directory that contains it"};

  const std::string resolved = with_final_slash(codec::without_links(path));
  if (base::is_in_node_directory(resolved))
    return {Code::kInvalid, "that directory belongs to the node; name the application's directories"};

  for (const Root& other : roots_) {
    const std::string known = with_final_slash(codec::without_links(other.path));
    if (known == resolved) return Status::ok();
    if (known.starts_with(resolved) || resolved.starts_with(known))
      return {Code::kInvalid, "it overlaps " + other.path + "; name only the outer directory"};
  }

  const std::string base = with_final_slash(database_directory);
  roots_.push_back({resolved.starts_with(base) ? "./" + resolved.substr(base.size()) : path + "/", path});
  return Status::ok();
}

Status Selection::add_exclusion(std::string pattern) {
  pattern = without_final_slashes(pattern);
  if (pattern.starts_with("./")) pattern.erase(0, 1);

  const auto root =
      std::ranges::find_if(roots_, [&](const Root& each) { return pattern.starts_with(each.path + "/"); });
  if (root != roots_.end()) pattern.erase(0, root->path.size());
  if (pattern.contains('/') && !pattern.starts_with('/')) pattern.insert(0, "/");

  if (!is_plain_path(std::string_view(pattern).substr(pattern.starts_with('/') ? 1 : 0)))
    return {Code::kInvalid,
            "expected a name such as '*.tmp', or a path within the directory, such as data/cache"};
  exclusions_.push_back({root == roots_.end() ? "" : root->prefix, pattern});
  return Status::ok();
}

const Root* Selection::root_of(const std::string& key) const {
  const auto found =
      std::ranges::find_if(roots_, [&](const Root& root) { return key.starts_with(root.prefix); });
  return found == roots_.end() ? nullptr : &*found;
}

std::string Selection::parent_of(const std::string& key) const {
  const Root* root = root_of(key);
  if (root == nullptr || parent_prefix(key) == root->prefix) return "";
  return key.substr(0, key.rfind('/'));
}

// `path` begins with a slash.
bool Selection::is_excluded(const Root& root, const std::string& path) const {
  const char* name = &path[path.rfind('/') + 1];
  return is_reserved_name(name) || std::ranges::any_of(exclusions_, [&](const Exclusion& each) {
           if (!each.prefix.empty() && each.prefix != root.prefix) return false;
           return ::fnmatch(each.pattern.c_str(), each.pattern.starts_with('/') ? path.c_str() : name,
                            FNM_PATHNAME) == 0;
         });
}

bool Selection::contains(const std::string& key) const {
  const Root* root = root_of(key);
  if (root == nullptr || !is_plain_path(std::string_view(key).substr(root->prefix.size()))) return false;

  for (std::string path = key.substr(root->prefix.size() - 1); !path.empty(); path.erase(path.rfind('/'))) {
    if (is_excluded(*root, path)) return false;
  }
  return true;
}

bool Selection::is_outermost_exclusion(const std::string& key) const {
  const Root* root = exclusions_.empty() ? nullptr : root_of(key);
  if (root == nullptr || !is_plain_path(std::string_view(key).substr(root->prefix.size()))) return false;
  if (is_reserved_name(key.substr(parent_prefix(key).size()))) return false;
  if (!is_excluded(*root, key.substr(root->prefix.size() - 1))) return false;

  const std::string parent = parent_of(key);
  return parent.empty() || contains(parent);
}

bool Selection::is_beside_excluded_database(const std::string& key) const {
  if (exclusions_.empty()) return false;

  const std::string main = main_file_of(key);
  return main != key && !contains(main);
}

std::optional<std::string> Selection::key_of_typed_path(const std::string& path) const {
  for (const Root& root : roots_) {
    if ((path + "/").starts_with(root.path + "/"))
      return without_final_slashes(without_final_slashes(root.prefix) + path.substr(root.path.size()));
  }
  return std::nullopt;
}

bool Selection::contains_path(const std::string& path) const {
  const std::string resolved = without_final_slashes(codec::without_links(path));
  return std::ranges::any_of(roots_, [&](const Root& root) {
    const std::string directory = with_final_slash(codec::without_links(root.path));
    if (resolved + "/" == directory) return true;
    return resolved.starts_with(directory) && contains(root.prefix + resolved.substr(directory.size()));
  });
}

std::string Selection::text() const {
  std::string text;
  for (const Root& root : roots_) text += " --files " + base::shell_word(root.prefix);
  for (const Exclusion& each : exclusions_)
    text += " --files-exclude " + base::shell_word(without_final_slashes(each.prefix) + each.pattern);
  return text.substr(1);
}

}  // namespace dqlite::launcher::files
