#include "extension/programs/files/local/write_check.h"

#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>

#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {
namespace {

// File systems refuse writes a little before their last block and inode are used. On a tiny one, a hundredth of it counts instead.
constexpr uint64_t kFullBelowBytes = 1 << 20;
constexpr uint64_t kFullBelowInodes = 16;

// A file system without a fixed total reports 0.
bool is_exhausted(uint64_t available, uint64_t total, uint64_t threshold) {
  return total != 0 && available < std::min(threshold, total / 100 + 1);
}

}  // namespace

Status check_disk(const std::string& path) {
  struct statvfs disk {};
  if (::statvfs(path.c_str(), &disk) != 0 || (disk.f_flag & ST_RDONLY) != 0) return Status::ok();

  if (is_exhausted(disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize, kFullBelowBytes))
    return {Code::kFull, "cannot write to " + path + ": its disk is full; free some space"};
  if (is_exhausted(disk.f_favail, disk.f_files, kFullBelowInodes))
    return {Code::kFull, "cannot write to " + path + ": its disk has no free inodes; delete some files"};
  return Status::ok();
}

Status check_writable(const Tree& tree) {
  for (const Root& root : tree.selection().roots()) {
    if (::access(root.path.c_str(), W_OK | X_OK) != 0) return failed_to("write to", root.path);
    DQLITE_TRY(check_disk(root.path));
  }

  // An unreachable server would block the holder, and with it all COMMITs.
  for (const Mount& mount : mounts_of(tree)) {
    if (!mount.is_selected_directory() && !mount.is_network())
      DQLITE_TRY(check_disk(tree.path_of(mount.key)));
  }
  return Status::ok();
}

}  // namespace dqlite::launcher::files
