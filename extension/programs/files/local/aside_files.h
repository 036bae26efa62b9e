// The files that were moved aside. Each update has a subdirectory that is named after its time, in which the files have their former
// paths. They may be the only copies, so only an order deletes one that has no identical copy. Nothing here follows a link. One thread;
// calls block on the disk.
#pragma once

#include <ctime>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/file_store.h"
#include "extension/programs/files/tree/directory.h"

namespace dqlite::launcher::files {

// Follows the name of a database whose differing pages a launcher before 0.39.0 has set aside.
inline constexpr const char* kDifferingPagesEnding = ".pages";

struct AsideFile {
  std::string relative;  // within the directory of all such files
  FileInfo info{};

  // Returns nothing if the operator has put the file there.
  [[nodiscard]] std::optional<time_t> moved_at() const;
  // Returns the path without the update's subdirectory.
  [[nodiscard]] std::string former_path() const;
};

// In these functions, `directory` is the path of base::kFilesAsideDirectory. It need not exist.

// Returns the oldest files first.
Result<std::vector<AsideFile>> list_aside(const std::string& directory);
codec::FilesAside summary_of(const std::vector<AsideFile>& files);
// Deletes the files of other updates of which `newest`, the path of a subdirectory, has identical ones at the same paths. So the newest
// subdirectory stays complete. A database and its side files count as one.
Status delete_older_copies(const std::string& directory, const std::string& newest);
// Carries out an order. Deletes those of the files that have not changed since they were listed, and all empty directories. Returns the
// deleted files.
Result<std::vector<AsideFile>> delete_aside(const std::string& directory, std::vector<AsideFile> files);

// Keeps codec::FilesAside current, so that the node's health check need not list the files. Best effort.
class AsideSummary {
 public:
  explicit AsideSummary(std::string node_directory) : node_directory_(std::move(node_directory)) {}

  // Called often. Lists the files after an update has moved some. While they are few, it also lists them now and then, because an operator
  // may delete some by hand.
  void refresh();
  void recount();

 private:
  const std::string node_directory_;
  Deadline retry_at_{};
  Deadline recount_at_{};
};

}  // namespace dqlite::launcher::files
