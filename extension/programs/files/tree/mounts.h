// Finds the file systems of the selected directories, as far as /proc shows them, and syncs them. One thread.
#pragma once

#include <set>
#include <string>
#include <vector>

#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

// From this many files on, one sync of their file system is usually faster than a sync of each.
inline constexpr size_t kManyFiles = 256;

struct Mount {
  std::string key;  // of the mount point, or the prefix of a selected directory
  std::string type;

  [[nodiscard]] bool is_selected_directory() const { return key.ends_with('/'); }
  [[nodiscard]] std::string prefix() const { return is_selected_directory() ? key : key + "/"; }
  [[nodiscard]] bool is_network() const;
  [[nodiscard]] bool is_local_disk() const;
  // False for a selected directory on a local disk, which Directory::reserve protects.
  [[nodiscard]] bool may_be_shared() const;
};

// Returns one mount for each selected directory and for each tracked mount point, in the order of their keys.
std::vector<Mount> mounts_of(const Tree& tree);
// Syncs all of those, including the writes of other programs.
Status sync_file_systems(const Tree& tree);
// True if that should replace a sync of each of so many files.
bool prefers_one_sync(const Tree& tree, size_t count);
// True if a file in this directory is known to get a new ctime at the first write through a mapping.
bool sets_ctime_for_mappings(const Descriptor& directory);
// True if an absolute path is on a network file system, or would be mounted on demand. Only the mount table is read.
bool may_be_remote(const std::string& path);
// Returns the keys of such mount points, also of excluded ones. Examining one may block.
std::set<std::string> remote_mount_keys(const Tree& tree);
// Returns a line for each tracked mount point, because only running launchers can recognize storage that they share, and for each
// unstored mount.
std::vector<std::string> mount_notes(const Tree& tree);

}  // namespace dqlite::launcher::files
