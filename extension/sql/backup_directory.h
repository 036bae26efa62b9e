// A directory of backups that gets its name when all of them are complete and synced, and never replaces anything.
//
//   <path>.part     while it is written, and after a kill
//
// Only its owner may enter it, because a database may be private by the mode of a folder alone. No link below <path>
// is followed: otherwise the owner of the parent could make a backup that runs as root write anywhere.
//
// One thread. If `finish` is not reached, nothing is left over.
#pragma once

#include <functional>
#include <memory>
#include <string>

#include "codec/base/io/node_files.h"
#include "codec/base/status.h"
#include "vfs/file/backup_file.h"

namespace dqlite::extension {

class BackupDirectory {
 public:
  // `path` is absolute.
  explicit BackupDirectory(std::string path) : path_(std::move(path)), part_(path_ + ".part") {}
  ~BackupDirectory();
  BackupDirectory(const BackupDirectory&) = delete;
  BackupDirectory& operator=(const BackupDirectory&) = delete;

  // Creates <path>.part. kRefused if that or <path> exists.
  Status begin();
  // Creates the folders of a database's name, and calls `write`, which begins and finishes the file.
  Status add(const std::string& name, const std::function<Status(vfs::BackupFile&)>& write);
  Status finish();

 private:
  struct Folder {
    std::shared_ptr<const base::OpenDirectory> directory;
    std::string path;  // leads through the descriptor, unless /proc is not mounted
  };

  Result<Folder> open_folder(const std::string& path) const;
  Status failure(int error) const;

  const std::string path_;
  const std::string part_;
  bool owns_part_ = false;  // true if the destructor must remove `part_`
  Folder top_;
};

}  // namespace dqlite::extension
