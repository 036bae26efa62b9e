// Finds out whether this user could write files, without writing any. Disk quotas are not seen. One thread; calls block on the disk.
#pragma once

#include <string>

#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

// Fails if the file system of `path` is writable, but has no space or no inodes left.
Status check_disk(const std::string& path);
// Fails if this user cannot write to a selected directory, or if its disk or a local one that is mounted below it is full.
Status check_writable(const Tree& tree);

}  // namespace dqlite::launcher::files
