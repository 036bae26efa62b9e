#include "extension/programs/files/waiter/takeover_check.h"

#include <sys/inotify.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>

#include "extension/programs/files/local/attribute_check.h"
#include "extension/programs/files/local/placement.h"
#include "extension/programs/files/local/shared_storage.h"
#include "extension/programs/files/local/watch_limit.h"
#include "extension/programs/files/local/write_check.h"
#include "extension/programs/files/tree/mounts.h"

namespace dqlite::launcher::files {
namespace {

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
  if (const Status writable = check_writable(tree_); !writable.is_ok())
    return TakeoverObstacle{writable.message()};

  DQLITE_TRY_VALUE(std::string unsupported, find_unsupported_attributes(tree_, store_));
  return TakeoverObstacle{std::move(unsupported)};
}

Status TakeoverCheck::list_directories() {
  DQLITE_TRY_VALUE(const std::set<std::string> read_only, unstored_mounts_of_holder(store_));

  directories_.clear();
  excluded_.clear();
  for (const Root& root : tree_.selection().roots()) directories_.push_back({root.prefix, true});

  return store_.list_directories([&](const std::string& key, const std::optional<Entry>& entry) {
    if (entry && tree_.is_stored_empty(key) && grants_write(*entry)) excluded_.push_back(key);
    // The holder may write to a directory that is mounted read-only here.
    if (!entry || !(tree_.is_tracked(key) || tree_.unstored_mounts().contains(key))) return;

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

}  // namespace dqlite::launcher::files
