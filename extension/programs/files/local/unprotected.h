// Recognizes the paths for which the promise does not hold. Changes nothing. One thread; calls block on the disk.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "codec/file_store.h"
#include "extension/programs/files/store/store_limits.h"
#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {

using Cause = codec::UnprotectedPath::Cause;

class UnprotectedList {
 public:
  // Keeps the first cause of a key.
  void add(const Tree& tree, const std::string& key, Cause cause, const std::string& detail = "");
  void add(const std::string& key, const codec::UnprotectedPath& path) { paths_.try_emplace(key, path); }
  void add_network_mounts(const Tree& tree, const std::vector<Mount>& mounts);
  [[nodiscard]] const std::map<std::string, codec::UnprotectedPath>& by_key() const { return paths_; }

 private:
  std::map<std::string, codec::UnprotectedPath> paths_;
};

// Returns why a file or directory cannot be stored, if there is such a cause.
std::optional<Cause> why_unstorable(const Tree& tree, const Tree::Found& found, const Limits& limits);

// Where a symbolic link leads, if that is outside all selected directories.
struct LinkTarget {
  enum class Kind : uint8_t { kNone, kMissing, kFile, kDirectory, kRemote };

  Kind kind = Kind::kNone;  // kNone also for a device, a socket or a file of the node
  std::string path{};       // empty with kNone
  bool is_exempt = false;   // true if the program is not expected to keep data there
  bool is_dangling = false;

  [[nodiscard]] bool may_be_directory() const { return kind == Kind::kDirectory || kind == Kind::kRemote; }
  [[nodiscard]] bool may_have_data() const { return kind != Kind::kNone && !is_exempt; }
};
LinkTarget target_of_link(const Tree& tree, const std::string& key);
// True if the link leads to a directory with content, or to a file that has changed at or after `since_ns`. Takes a few system calls.
bool has_data_behind(const std::string& link_path, const LinkTarget& target, int64_t since_ns);

// Returns the option that excludes the path of this key, and no other.
std::string exclusion_option(const Tree& tree, const std::string& key);

// Fails if the directories have a path that would be marked as soon as the program changes it, and names the options that avoid that.
Status refuse_known_losses(const Tree& tree, const std::vector<std::string>& accepted_paths,
                           const Limits& limits = {});

struct DirectoryCheck {
  std::string node_directory;
  std::string paged_database{};                // the path of --database, if it is stored page by page
  std::vector<std::string> accepted_losses{};  // the absolute paths of --accept-loss
};
// Returns the warnings of `dqlite-run --check`, which include the links that a write would mark. Fails if a selected directory is missing or read-only, and like `refuse_known_losses`.
Result<std::vector<std::string>> check_directories(const Selection& selection, const DirectoryCheck& check);

}  // namespace dqlite::launcher::files
