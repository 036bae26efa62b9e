// How the first machine keeps the service's data, so that the other machines can do the same. Calls block on the disk.
//
// The token and the record have it as lines of words, which are quoted as in a unit. A reader ignores lines that it does not know.
//
//   account USER GROUP                   of the node
//   directory PATH USER GROUP MODE       the database's directory, and those of --files
//   file NAME                            is beside the database, and is not replicated
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/programs/ctl/setup/service_data.h"

namespace dqlite::ctl {

using Layout = std::vector<std::string>;

Layout describe_layout(const RunOptions& options, const Account& account);
// Returns nothing if the layout has no account, or this machine lacks its user.
std::optional<Account> account_in(const Layout& layout);
// Returns the names in the database's directory that no option replicates.
std::vector<std::string> unreplicated_names(const RunOptions& options);
// Returns the paths that the first machine has beside the database, and this machine lacks.
std::vector<std::string> missing_files(const Layout& layout, const std::string& directory);

// The directories of a layout or a node that were missing here. They are removed again unless `keep` is called.
class CreatedDirectories {
 public:
  CreatedDirectories() = default;
  ~CreatedDirectories();
  CreatedDirectories(const CreatedDirectories&) = delete;
  CreatedDirectories& operator=(const CreatedDirectories&) = delete;

  // Creates the missing directories, and fails if `account` cannot write one that the first machine's account owns.
  Status provide(const Layout& layout, const Account& account);
  // Creates `path` for `account` unless it exists. It gets the group and the permissions of the directory `model`.
  Status provide_like(const std::string& path, const std::string& model, const Account& account);
  [[nodiscard]] const std::vector<std::string>& paths() const { return paths_; }
  void keep() { paths_.clear(); }

 private:
  Status create(const std::filesystem::path& path, uid_t user, gid_t group, mode_t mode);

  std::vector<std::string> paths_;  // parents first
};

}  // namespace dqlite::ctl
