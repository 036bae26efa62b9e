// Notices a database file that is mounted by itself, as by `docker run -v ./app.db:/data/app.db`.
//
// Such a file outlives its container, but the Raft log beside it does not, and the newest commits are only there. It also cannot
// be renamed. Any thread; no file is opened for reading or writing, so the POSIX locks of this process are kept.
#pragma once

#include <string>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::vfs {

// Returns the mount points below `directory`, relative to it.
std::vector<std::string> mount_points_in(const std::string& directory);
// Returns kRefused, with the right mount, if the file is a mount point.
Status check_not_mounted(const std::string& path);
// Returns the warning for a mount point that is replicated already.
std::string mounted_file_warning(const std::string& path);

}  // namespace dqlite::vfs
