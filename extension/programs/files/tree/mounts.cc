#include "extension/programs/files/tree/mounts.h"

#include <linux/magic.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <algorithm>
#include <map>

#include "codec/base/system/proc_files.h"
#include "codec/base/text/quoting.h"
#include "codec/options/path_values.h"

namespace dqlite::launcher::files {
namespace {

// Returns the type of each mount by its path, which ends with a slash.
std::map<std::string, std::string> types_of_mounts() {
  std::map<std::string, std::string> types;
  for (const base::MountEntry& mount : base::read_mounts())
    types[mount.path.ends_with('/') ? mount.path : mount.path + "/"] = mount.type;
  return types;
}

// `path` ends with a slash.
std::string type_of_mount_at(const std::map<std::string, std::string>& table, const std::string& path) {
  std::string innermost;
  for (const auto& [mount_point, type] : table) {
    if (path.starts_with(mount_point)) innermost = type;
  }
  return innermost;
}

bool is_remote_type(const std::string& type) {
  return Mount{"", type}.is_network() || type == "autofs";
}

}  // namespace

// Other types of FUSE, 9p and virtiofs are often the local disks of containers and virtual machines.
bool Mount::is_network() const {
  constexpr std::string_view kTypes[] = {
      "nfs",          "nfs4",        "cifs",      "smb3",           "ceph",         "afs",
      "lustre",       "gfs2",        "ocfs2",     "fuse.ceph-fuse", "fuse.gcsfuse", "fuse.glusterfs",
      "fuse.juicefs", "fuse.rclone", "fuse.s3fs", "fuse.sshfs"};
  return std::ranges::contains(kTypes, type);
}

bool Mount::is_local_disk() const {
  constexpr std::string_view kLocalTypes[] = {"btrfs",   "ext2",  "ext3", "ext4", "f2fs",
                                              "overlay", "tmpfs", "xfs",  "zfs"};
  return std::ranges::contains(kLocalTypes, type);
}

bool Mount::may_be_shared() const {
  return !is_selected_directory() || !is_local_disk();
}

std::vector<Mount> mounts_of(const Tree& tree) {
  const std::map<std::string, std::string> table = types_of_mounts();
  std::vector<Mount> mounts;
  for (const Root& root : tree.selection().roots())
    mounts.push_back({root.prefix, type_of_mount_at(table, codec::without_links(root.path))});

  for (const auto& [path, type] : table) {
    const std::optional<std::string> key = tree.key_of(path.substr(0, path.size() - 1));
    if (key && tree.is_tracked(*key)) mounts.push_back({*key, type});
  }
  std::ranges::sort(mounts, {}, &Mount::key);
  return mounts;
}

// An unreadable mount point is not stored, so it needs no sync. A network file system syncs each file when it is closed, and may hang.
Status sync_file_systems(const Tree& tree) {
  for (const Mount& mount : mounts_of(tree)) {
    if (mount.is_network()) continue;

    const Result<Descriptor> opened = tree.open_directory(mount.prefix());
    if (opened.status().code() == Code::kFull) return opened.status();

    begin_step();
    if (opened.is_ok() && ::syncfs(opened->get()) != 0) return failed_to("sync", tree.path_of(mount.key));
  }
  return Status::ok();
}

// Other file systems may ignore syncfs().
bool prefers_one_sync(const Tree& tree, size_t count) {
  return count >= kManyFiles && std::ranges::all_of(mounts_of(tree), &Mount::is_local_disk);
}

// tmpfs may never set it, and ZFS does so only when it writes the page back. An overlay may be on either.
bool sets_ctime_for_mappings(const Descriptor& directory) {
  constexpr uint32_t kTypes[] = {BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, F2FS_SUPER_MAGIC, XFS_SUPER_MAGIC};
  struct statfs found {};
  return ::fstatfs(directory.get(), &found) == 0 &&
         std::ranges::contains(kTypes, static_cast<uint32_t>(found.f_type));
}

bool may_be_remote(const std::string& path) {
  return is_remote_type(type_of_mount_at(types_of_mounts(), path + "/"));
}

std::set<std::string> remote_mount_keys(const Tree& tree) {
  std::set<std::string> keys;
  for (const auto& [path, type] : types_of_mounts()) {
    const std::optional<std::string> key = tree.key_of(path.substr(0, path.size() - 1));
    if (key && is_remote_type(type)) keys.insert(*key);
  }
  return keys;
}

std::vector<std::string> mount_notes(const Tree& tree) {
  std::vector<std::string> notes;
  for (const Mount& mount : mounts_of(tree)) {
    if (mount.is_selected_directory()) continue;

    const std::string path = tree.path_of(mount.key);
    notes.push_back(
        path +
        " is a mount point: if the machines share this storage, their first start is refused; in that case add --files-exclude " +
        base::shell_word(path));
  }

  for (const auto& [key, mount] : tree.unstored_mounts()) {
    if (tree.unstored_mount_of(key) != &key) continue;  // a mount above it is named

    notes.push_back(tree.path_of(key) + (mount.is_file ? " is a mounted file" : " is mounted read-only") +
                    ", so it is not replicated; mount it on every machine");
  }
  return notes;
}

}  // namespace dqlite::launcher::files
