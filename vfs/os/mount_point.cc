#include "vfs/os/mount_point.h"

#include "codec/base/io/database_path.h"
#include "codec/base/system/proc_files.h"

namespace dqlite::vfs {
namespace {

std::string right_mount_for(const std::string& path) {
  const base::Path file = base::locate_database(path);
  return formatted("mount a directory that contains {} at {}, as in -v ./data:{}", file.name, file.directory,
                   file.directory);
}

}  // namespace

// The list also has mounts that a later one hides.
std::vector<std::string> mount_points_in(const std::string& directory) {
  const std::string prefix = directory.ends_with('/') ? directory : directory + "/";
  std::vector<std::string> names;
  for (const base::MountEntry& mount : base::read_mounts()) {
    if (mount.path.starts_with(prefix) && base::is_mount_point(mount.path))
      names.push_back(mount.path.substr(prefix.size()));
  }
  return names;
}

Status check_not_mounted(const std::string& path) {
  if (!base::is_mount_point(path)) return Status::ok();
  return {
      Code::kRefused,
      "cannot replicate " + path +
          ": the file is a mount point, so the newest commits, which are in dqlite-node beside it, would be lost "
          "with the container; " +
          right_mount_for(path)};
}

std::string mounted_file_warning(const std::string& path) {
  return path +
         " is a mount point: the newest commits are in dqlite-node, which is outside that mount, and are lost with the "
         "container; save them with dqlite-ctl backup before you remove the container, and then " +
         right_mount_for(path);
}

}  // namespace dqlite::vfs
