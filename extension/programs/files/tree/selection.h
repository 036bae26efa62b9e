// The directories of `--files`, the patterns of `--files-exclude`, and the keys that name their files on all machines.
//
// A key is the prefix of a directory and a path within it. The prefix is relative if the directory is that of --database or below it
// ("./", "./uploads/"), and otherwise absolute ("/srv/uploads/").
#pragma once

#include <array>
#include <string>
#include <string_view>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::launcher::files {

// Begins the names of the files that are being written. They are never stored.
inline constexpr std::string_view kTemporaryPrefix = ".dqlite-new-";

// In the store, this and a key follow Selection::text() if the program needs that database page by page.
inline constexpr const char* kPagedSelection = " --paged --database ";

struct Root {
  std::string prefix;  // ends with a slash
  std::string path;    // absolute

  static void fields(auto& m, auto& each) {
    each(m.prefix, m.path);
    each.require(m.prefix.ends_with('/'));
  }
};

class Selection {
 public:
  // `database_directory` has no symbolic links. Returns kInvalid if the options make no sense. A directory may be missing.
  static Result<Selection> of(const std::vector<std::string>& directories,
                              const std::vector<std::string>& patterns,
                              const std::string& database_directory);

  [[nodiscard]] const std::vector<Root>& roots() const { return roots_; }
  [[nodiscard]] bool has_exclusions() const { return !exclusions_.empty(); }
  // Returns null if the key is in no directory.
  [[nodiscard]] const Root* root_of(const std::string& key) const;
  // Returns the key of the directory that contains `key`, or an empty text if that is a selected directory itself.
  [[nodiscard]] std::string parent_of(const std::string& key) const;
  // False for a key that is malformed, outside the directories, excluded, or part of a node's own directory.
  [[nodiscard]] bool contains(const std::string& key) const;
  // True if a pattern excludes the key itself, and none of its parents. False for a node's own directory.
  [[nodiscard]] bool is_outermost_exclusion(const std::string& key) const;
  // True if the key has the name of a side file of an excluded database. Unless it is a directory, it is excluded too.
  [[nodiscard]] bool is_beside_excluded_database(const std::string& key) const;
  // Returns the key of a path that begins with a Root::path. For a selected directory, that is its prefix without the slash.
  [[nodiscard]] std::optional<std::string> key_of_typed_path(const std::string& path) const;
  // True if a file with this absolute path would be stored.
  [[nodiscard]] bool contains_path(const std::string& path) const;
  // Returns the options in a form that is the same on all machines if they mean the same.
  [[nodiscard]] std::string text() const;

  static void fields(auto& m, auto& each) { each(m.roots_, m.exclusions_); }

 private:
  struct Exclusion {
    std::string prefix;   // of the only directory to which it applies; empty for all
    std::string pattern;  // matches a whole path if it begins with a slash, and otherwise any name

    static void fields(auto& m, auto& each) { each(m.prefix, m.pattern); }
  };

  Status add_root(const std::string& typed, const std::string& database_directory);
  Status add_exclusion(std::string pattern);
  [[nodiscard]] bool is_excluded(const Root& root, const std::string& path) const;

  std::vector<Root> roots_;
  std::vector<Exclusion> exclusions_;
};

// True if `path` is relative, and has no NUL and no empty, `.` or `..` component.
bool is_plain_path(std::string_view path);
// Returns a key without its leading "./" or "/".
std::string relative_path_of(const std::string& key);
// Returns the prefix of the directory that contains `key`.
inline std::string parent_prefix(const std::string& key) {
  return key.substr(0, key.rfind('/') + 1);
}

// Returns the key without the ending of a side file of SQLite.
std::string main_file_of(const std::string& key);
// Returns the keys of a database and its side files, of which `key` is one. Only the name counts, because the file may be unreadable
// or encrypted.
std::array<std::string, 4> database_files_of(const std::string& key);

// Returns the keys of a map that begin with `prefix`.
template <typename Map>
std::vector<std::string> keys_below(const Map& map, const std::string& prefix) {
  std::vector<std::string> keys;
  for (auto each = map.lower_bound(prefix); each != map.end() && each->first.starts_with(prefix); ++each)
    keys.push_back(each->first);
  return keys;
}

}  // namespace dqlite::launcher::files
