// Recognizes the paths for which the promise does not hold. Changes nothing. One thread; calls block on the disk.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/file_store.h"
#include "extension/programs/run/files/mounts.h"

namespace dqlite::launcher::files {

using Cause = codec::UnprotectedPath::Cause;

class UnprotectedList {
 public:
  // Keeps the first cause of a key.
  void add(const Tree& tree, const std::string& key, Cause cause, const std::string& detail = "");
  void add_network_mounts(const Tree& tree, const std::vector<Mount>& mounts);
  [[nodiscard]] const std::map<std::string, codec::UnprotectedPath>& by_key() const { return paths_; }

 private:
  std::map<std::string, codec::UnprotectedPath> paths_;
};

// Returns why a file or directory cannot be stored, if there is such a cause.
std::optional<Cause> why_unstorable(const Tree& tree, const Tree::Found& found, uint64_t max_file_bytes);

struct LinkTarget {
  bool exists = false;
  std::string
      outside_directory{};  // its path, if it is outside all selected directories, and is a directory or remote
};
LinkTarget target_of_link(const Tree& tree, const std::string& key);

struct DirectoryCheck {
  std::string node_directory;
  std::string paged_database{};                // the path of --database, if it is stored page by page
  std::vector<std::string> accepted_losses{};  // the absolute paths of --accept-loss
};
// Returns the warnings of `dqlite-run --check`. Fails if a selected directory is missing or read-only.
Result<std::vector<std::string>> check_directories(const Selection& selection, const DirectoryCheck& check);

}  // namespace dqlite::launcher::files
