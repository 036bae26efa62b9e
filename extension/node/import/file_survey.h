// Tells the operator about files of a node's directory that are less safe than they seem: selected files that are not replicated,
// files that were moved aside, and database files that are mount points.
//
// Any thread. All calls but `mount_warning` block on the disk.
#pragma once

#include <atomic>
#include <optional>
#include <string>
#include <vector>

#include "extension/node/advice/advice.h"
#include "vfs/replica/database_directory.h"
#include "vfs/replica/stray_files.h"
#include "vfs/sqlite/unreplicated_files.h"

namespace dqlite::extension {

// Returns the node's selection, extended to its directory if an earlier start has selected that and left files unreplicated.
vfs::Selection selection_with_pending(const std::string& directory);

class FileSurvey {
 public:
  // `is_start` is false if this process takes the node over from another one, which has reported the files.
  FileSurvey(vfs::DatabaseDirectory& databases, vfs::StrayFiles& strays, bool is_start);

  // Refuses a mount point that is not replicated yet. The first call also reports the files that are not replicated, except
  // for `name`, which may be vfs::kNodeOnly.
  Status before_open(const std::string& name);
  [[nodiscard]] std::string mount_warning();

  // Returns the selected files that are not replicated.
  std::vector<vfs::UnreplicatedFile> search(const vfs::Selection& selection, Deadline deadline,
                                            std::vector<Status>* failures = nullptr);
  // Returns the advice to import them, if a short search finds any. It is no warning, because a file may be meant to stay plain.
  std::optional<Advice> advice() { return search_briefly(""); }

 private:
  void report_start(const std::string& opened);
  std::optional<Advice> search_briefly(const std::string& except);
  bool is_recorded(const std::string& name);

  vfs::DatabaseDirectory& databases_;
  const std::string directory_;
  const std::vector<std::string> mounted_;  // the names of the mount points in the directory, at the start
  std::atomic<bool> must_report_;
};

}  // namespace dqlite::extension
