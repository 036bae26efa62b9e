// Tells with one system call whether a file of a directory may have been created, deleted or renamed. One thread at a
// time.
#pragma once

#include <string>
#include <utility>

#include "vfs/os/files.h"

namespace dqlite::extension {

class DirectoryWatch {
 public:
  // True if the directory has changed since the last call. Each change is reported twice, because a further one within
  // the same tick of the file system's clock leaves the time as it is.
  bool has_changed(const std::string& directory) {
    const Result<vfs::FileInfo> info = vfs::posix_files().path_info(directory);
    const bool is_new = !info || *info != seen_;
    if (info) seen_ = *info;
    return std::exchange(was_new_, is_new) || is_new;
  }

 private:
  vfs::FileInfo seen_;
  bool was_new_ = false;
};

}  // namespace dqlite::extension
