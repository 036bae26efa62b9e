// The selected directories of this machine, without the databases of its node. One thread; calls block on the disk.
#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "extension/launcher/files/directory.h"
#include "extension/launcher/files/selection.h"

namespace dqlite::launcher::files {

class Tree {
 public:
  // Returns the names of the node's databases, including those that have no content yet.
  using ListDatabases = std::function<Result<std::vector<std::string>>()>;
  struct Visitor {
    // Called with the prefix of each directory, before it is listed.
    std::function<Status(const std::string&, const Descriptor&)> directory{};
    std::function<void(const std::string&)> key{};
    std::function<void(const std::string&)> temporary{};  // gets the key of each file with kTemporaryPrefix
  };
  struct Found {
    Place place;
    FileInfo info;
  };

  static Result<Tree> open(Selection selection, const std::string& node_directory,
                           ListDatabases list_databases);

  [[nodiscard]] const Selection& selection() const { return selection_; }
  [[nodiscard]] const Directory& directory_of(const Root& root) const {
    return directories_.at(root.prefix).directory;
  }
  // Returns kPoisoned if a selected directory is no longer at its path.
  [[nodiscard]] Status check_in_place() const;

  // A node knows a database before it creates its file. So a file that was seen before this call is judged correctly after it.
  Status refresh_databases();
  // True if the key is selected, and is neither a database of the node nor one of its side files.
  [[nodiscard]] bool is_tracked(const std::string& key) const;
  // If the key is below the node's directory, and is a SQLite file or a side file of one, returns the key of that SQLite file.
  [[nodiscard]] std::optional<std::string> plain_database_of(const std::string& key) const;

  // These four take a key that is in a selected directory.
  [[nodiscard]] Result<Place> locate(const std::string& key) const;
  // Returns nothing if the key does not exist, or cannot be examined.
  [[nodiscard]] std::optional<Found> find(const std::string& key) const;
  [[nodiscard]] Result<Descriptor> open_directory(const std::string& prefix) const;
  [[nodiscard]] std::string path_of(const std::string& key) const;
  // Visits all that is tracked below `prefix`. A directory that has vanished is no error.
  Status walk(const std::string& prefix, const Visitor& visitor) const;

 private:
  struct OpenRoot {
    Directory directory;
    std::string resolved;  // without links; ends with a slash
  };

  Tree() = default;
  // Returns an empty name if the key is not below the node's directory.
  [[nodiscard]] std::string name_on_node(const std::string& key) const;

  Selection selection_;
  std::map<std::string, OpenRoot> directories_;  // by prefix
  std::string node_directory_;                   // ends with a slash
  bool overlaps_node_ = false;
  ListDatabases list_databases_;
  std::set<std::string> databases_;
};

// Returns why this process could not replicate the directories: one is missing or read-only, or a file is unreadable. Changes nothing.
Status check_access(const Selection& selection, const std::string& node_directory);

}  // namespace dqlite::launcher::files
