// The selected directories of this machine, without the databases of its node. One thread; calls block on the disk.
#pragma once

#include <algorithm>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "extension/programs/files/tree/directory.h"
#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {

class Tree {
 public:
  // Returns the names of the node's databases, including those that have no content yet.
  using ListDatabases = std::function<Result<std::vector<std::string>>()>;
  // Called with the prefix of each directory, before it is listed.
  using VisitDirectory = std::function<Status(const std::string&, const Descriptor&)>;
  struct Visitor {
    VisitDirectory directory{};
    std::function<void(const std::string&)> key{};
    // Like `key`, but with the file's status, which costs much less here than through `find`. That is unset after a failure.
    std::function<void(const std::string&, const std::optional<FileInfo>&)> examined{};
    std::function<void(const std::string&)> temporary{};   // gets the key of each file with kTemporaryPrefix
    std::function<void(const std::string&)> unreadable{};  // gets the key of each skipped subdirectory
    std::function<void(const std::string&)>
        excluded{};  // gets the key of each directory with `is_stored_empty`
  };
  struct Found {
    Place place;
    FileInfo info;

    // Returns nothing if `place` is kNotFound, or has no file.
    static Result<std::optional<Found>> at(Result<Place> place);
  };
  // A mount whose content belongs to this machine, and is neither stored nor touched.
  struct UnstoredMount {
    bool is_file = false;  // otherwise it is a read-only directory
    bool is_read_only = false;
  };
  // All that another process needs to open the same tree.
  struct Description {
    Selection selection;
    std::vector<std::string> databases;
    std::vector<std::string> secret_paths;

    static void fields(auto& m, auto& each) { each(m.selection, m.databases, m.secret_paths); }
  };

  static Result<Tree> open(Selection selection, const std::string& node_directory,
                           ListDatabases list_databases);
  static Result<Tree> open_without_node(const Selection& selection, const std::string& node_directory) {
    return open(selection, node_directory, [] { return std::vector<std::string>(); });
  }

  [[nodiscard]] const Selection& selection() const { return selection_; }
  // Returns the names from the last `refresh_databases`.
  [[nodiscard]] const std::set<std::string>& databases() const { return databases_; }
  [[nodiscard]] const Directory& directory_of(const Root& root) const {
    return directories_.at(root.prefix).directory;
  }
  // Returns the key of a path without links, or nothing if the path is not below a selected directory.
  [[nodiscard]] std::optional<std::string> key_of(const std::string& path) const;
  // Returns kPoisoned if a selected directory is no longer at its path.
  [[nodiscard]] Status check_in_place() const;

  // Reads the mount table, as `open` does.
  void refresh_mounts();
  // Returns kPoisoned if something tracked was mounted or unmounted since then, which causes no event. Examines no subdirectory.
  [[nodiscard]] Status check_mounts() const;
  // By key: the mounted files, and the read-only mounted directories that have no writable one below them.
  [[nodiscard]] const std::map<std::string, UnstoredMount>& unstored_mounts() const {
    return unstored_mounts_;
  }
  // Makes one of those directories an ordinary one, until the next `refresh_mounts`.
  void track_mount(const std::string& key) { unstored_mounts_.erase(key); }
  // Returns the key of such a mount if `key` is at or below it, or is a side file of it. Otherwise returns null.
  [[nodiscard]] const std::string* unstored_mount_of(const std::string& key) const;
  [[nodiscard]] bool is_mounted_file(const std::string& key) const;

  // A node knows a database before it creates its file. So a file that was seen before this call is judged correctly after it.
  // Also reads which files are the output of a launcher.
  Status refresh_databases();
  // True if the node has a database at this path without links, which may be outside the selected directories. False after a failure.
  [[nodiscard]] bool is_database_of_node(const std::string& path) const;
  // Takes codec::FilesDetails::key_paths.
  void set_secrets(const std::vector<std::string>& paths);
  // Returns the keys of those files, as far as they are selected.
  [[nodiscard]] const std::set<std::string>& secrets() const { return secrets_; }
  [[nodiscard]] const std::vector<std::string>& secret_contents() const { return secret_contents_; }
  // True if the key is selected, and is not `lost+found`, a secret or database of the node, a side file of such a database, or part of
  // an unstored mount.
  [[nodiscard]] bool is_tracked(const std::string& key) const {
    return is_for_program(key) && unstored_mount_of(key) == nullptr;
  }
  // Like `is_tracked`, for a key that is known to be no directory.
  [[nodiscard]] bool is_tracked_file(const std::string& key) const {
    return is_tracked(key) && !selection_.is_beside_excluded_database(key);
  }
  // True if a directory with this key is excluded, so that it is stored without its content. Such a key is not tracked.
  [[nodiscard]] bool is_stored_empty(const std::string& key) const;
  // If the key is below the node's directory, and is a SQLite file or a side file of one, returns the key of that SQLite file.
  [[nodiscard]] std::optional<std::string> plain_database_of(const std::string& key) const;

  // These five take a key that is in a selected directory.
  [[nodiscard]] Result<Place> locate(const std::string& key) const;
  // Returns nothing if the key does not exist.
  [[nodiscard]] Result<std::optional<Found>> examine(const std::string& key) const {
    return Found::at(locate(key));
  }
  // Like `examine`, but also returns nothing after a failure.
  [[nodiscard]] std::optional<Found> find(const std::string& key) const;
  [[nodiscard]] Result<Descriptor> open_directory(const std::string& prefix) const;
  [[nodiscard]] std::string path_of(const std::string& key) const;
  // Visits all that is tracked below `prefix`. A directory that has vanished, or an unreadable subdirectory, is no error.
  Status walk(const std::string& prefix, const Visitor& visitor) const;

 private:
  struct OpenRoot {
    Directory directory;
    std::string resolved;  // without links; ends with a slash
  };

  Tree() = default;
  // Like `is_tracked`, but regardless of mounts.
  [[nodiscard]] bool is_for_program(const std::string& key) const;
  // Returns an empty name if the key is not below the node's directory.
  [[nodiscard]] std::string name_on_node(const std::string& key) const;

  Selection selection_;
  std::map<std::string, OpenRoot> directories_;  // by prefix
  std::string node_directory_;                   // ends with a slash
  bool overlaps_node_ = false;
  ListDatabases list_databases_;
  std::set<std::string> databases_;
  std::set<std::string> secrets_;
  std::set<std::string> outputs_;  // the keys of the launchers' output files, which are not tracked
  std::vector<std::string> secret_contents_;
  std::map<std::string, std::string> mounts_;  // by MountEntry::id_and_device: the keys of the mount points
  std::map<std::string, UnstoredMount> unstored_mounts_;
};

// Paths that must be examined again.
struct Changes {
  std::set<std::string> keys;
  // The prefixes below which anything may have changed, and directories may lack a watch.
  std::set<std::string> trees;

  [[nodiscard]] bool empty() const { return keys.empty() && trees.empty(); }
};

// Returns when to repeat a scan that has just ended. Scans of a large tree take at most a twentieth of the time.
inline Deadline next_scan_time(Deadline began, Clock::duration interval) {
  const Deadline now = Clock::now();
  return now + std::max(interval, 20 * (now - began));
}

}  // namespace dqlite::launcher::files
