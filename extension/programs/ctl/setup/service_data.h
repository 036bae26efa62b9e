// The databases of a service on this machine: which there are, whose they are, and who uses them. Calls block on the disk.
//
// Files are never deleted here, and never renamed over a file with content.
#pragma once

#include <filesystem>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/record/unit_texts.h"

namespace dqlite::ctl {

// The node imports no file with this ending (vfs/sqlite/unreplicated_files.h).
constexpr const char* kKeptSuffix = ".orig";

// True unless the service starts as root.
bool has_own_user(const Service& service);

class ServiceData {
 public:
  explicit ServiceData(const RunOptions& options);

  // These two return the directory of the databases and that of the node, without symbolic links.
  [[nodiscard]] std::string directory() const { return selected_.parent_path(); }
  [[nodiscard]] std::string node_directory() const {
    return node_directory_.empty() ? directory() : node_directory_;
  }
  // Returns an empty name if the options select a directory.
  [[nodiscard]] std::string file_name() const { return selected_.filename(); }
  // Returns the paths of the selected databases that exist.
  [[nodiscard]] std::vector<std::string> databases() const;
  // True if the node has ever had one of the cluster's databases.
  [[nodiscard]] bool has_cluster_data() const;

  // Returns the service's account or, if the service starts as root, the owner of the data.
  [[nodiscard]] Result<Account> account(const Service& service) const;
  // Fails if a process outside the setup's units has a database open. With `allows_guests`, it may do so through the node.
  [[nodiscard]] Status check_other_users(const Setup& setup, bool allows_guests) const;

  // Returns a suffix such as ".orig" with which `rename_databases` replaces no file.
  [[nodiscard]] std::string free_suffix() const;
  // Appends the suffix to the name of each database. Its journal and its WAL follow it.
  [[nodiscard]] Status rename_databases(const std::string& suffix) const;
  // Reverses `rename_databases` wherever the original name is unused.
  [[nodiscard]] Status restore_databases(const std::string& suffix) const;
  // Renames dqlite-node, and returns its new path.
  [[nodiscard]] Result<std::string> rename_node_directory() const;
  // Moves a closed database of the node into `destination`, which has no file of that name.
  [[nodiscard]] Status move_database(const std::string& name, const std::string& destination) const;
  // Converts the selected file, which no process may be using, to WAL mode. Needs root.
  [[nodiscard]] Status switch_to_wal() const;

 private:
  [[nodiscard]] bool selects_one_file() const { return selected_.has_filename() && !has_subdirectories_; }
  [[nodiscard]] std::vector<std::string> files_in_scope() const;

  const std::filesystem::path selected_;  // a directory ends with a slash
  const bool has_subdirectories_;
  const std::string node_directory_;  // empty without the option
};

}  // namespace dqlite::ctl
