#include "extension/programs/files/waiter/takeover_check.h"

#include <sys/inotify.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/local/shared_storage.h"
#include "extension/programs/files/local/watch_limit.h"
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

Status check_disk(const std::string& path) {
  struct statvfs disk {};
  if (::statvfs(path.c_str(), &disk) != 0 || (disk.f_flag & ST_RDONLY) != 0) return Status::ok();

  if (is_exhausted(disk.f_bavail * disk.f_frsize, disk.f_blocks * disk.f_frsize, kFullBelowBytes))
    return {Code::kFull, "cannot write to " + path + ": its disk is full; free some space"};
  if (is_exhausted(disk.f_favail, disk.f_files, kFullBelowInodes))
    return {Code::kFull, "cannot write to " + path + ": its disk has no free inodes; delete some files"};
  return Status::ok();
}

std::string without_final_slash(const std::string& prefix) {
  return prefix.substr(0, prefix.size() - 1);
}

}  // namespace

Result<TakeoverObstacle> TakeoverCheck::run(const Position& position) {
  if (listed_ != position) DQLITE_TRY(list_directories());
  listed_ = position;

  if (const Status watched = check_watches(); !watched.is_ok())
    return TakeoverObstacle{watched.message(), /*prevents_start=*/true};

  for (const Needed& directory : directories_) {
    if (const Status usable = check_access(directory); !usable.is_ok())
      return TakeoverObstacle{usable.message()};
  }

  const std::set<std::string> remote = remote_mount_keys(tree_);
  for (const std::string& key : excluded_) {
    if (remote.contains(key)) continue;
    if (const Status usable = check_excluded(key); !usable.is_ok()) return TakeoverObstacle{usable.message()};
  }
  return TakeoverObstacle{check_space().message()};
}

Status TakeoverCheck::list_directories() {
  DQLITE_TRY_VALUE(const std::set<std::string> read_only, read_only_mounts_of_holder(store_));

  directories_.clear();
  excluded_.clear();
  for (const Root& root : tree_.selection().roots()) directories_.push_back({root.prefix, true});

  return store_.list_directories([&](const std::string& key, const std::optional<Entry>& entry) {
    if (entry && tree_.is_stored_empty(key) && grants_write(*entry)) excluded_.push_back(key);
    if (!entry || !tree_.is_tracked(key)) return;

    const std::string prefix = key + "/";
    const auto is_above = [&prefix](const std::string& mount) { return prefix.starts_with(mount); };
    directories_.push_back({prefix, grants_write(*entry) && std::ranges::none_of(read_only, is_above)});
  });
}

// The watches are really added, because the other processes of this user count toward the limit.
Status TakeoverCheck::check_watches() const {
  DQLITE_TRY_VALUE(const Descriptor instance, open_inotify());
  for (const Needed& directory : directories_) {
    const std::string path = tree_.path_of(directory.prefix);
    if (::inotify_add_watch(instance.get(), path.c_str(), IN_DELETE_SELF) < 0 && errno == ENOSPC)
      return watch_limit_reached();
  }
  return Status::ok();
}

// A missing directory is no obstacle, because the takeover creates it.
Status TakeoverCheck::check_access(const Needed& directory) const {
  const std::string path = tree_.path_of(directory.prefix);
  if (::access(path.c_str(), R_OK | X_OK | (directory.is_written ? W_OK : 0)) == 0) return Status::ok();
  if (errno == ENOENT || errno == ENOTDIR) return Status::ok();
  return failed_to(directory.is_written ? "write to" : "read", without_final_slash(path));
}

// A read-only mount may be the reason for the exclusion.
Status TakeoverCheck::check_excluded(const std::string& key) const {
  const std::string path = tree_.path_of(key);
  if (::access((path + "/").c_str(), W_OK | X_OK) == 0) return check_disk(path);
  if (errno == EACCES || errno == EPERM) return failed_to("write to", path);
  if (errno != ENOENT) return Status::ok();

  // The takeover creates it, also in a directory of this user that is read-only.
  const std::string parent = parent_prefix(path);
  FileInfo info{};
  if (::stat(parent.c_str(), &info) != 0 || info.st_uid == ::geteuid()) return Status::ok();
  return ::access(parent.c_str(), W_OK) == 0 ? Status::ok() : failed_to("create", path);
}

Status TakeoverCheck::check_space() const {
  for (const Mount& mount : mounts_of(tree_)) {
    const std::string path = tree_.path_of(mount.key);
    DQLITE_TRY(check_disk(mount.is_selected_directory() ? without_final_slash(path) : path));
  }
  return Status::ok();
}

}  // namespace dqlite::launcher::files
