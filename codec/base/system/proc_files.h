// Reads the small files of /proc and /sys. Any thread.
//
// The mount table comes from /proc too, because statfs() can hang on a network mount. Without /proc, all results are empty.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace dqlite::base {

// Returns the rest of the first line that begins with `label`, without leading blanks. Empty if there is no such line.
std::string_view value_after(std::string_view text, std::string_view label);
// Returns the number at the beginning of that value. Returns nothing if there is none, as in "max".
std::optional<uint64_t> number_after(std::string_view text, std::string_view label, int radix = 10);

// Returns the fields of /proc/PID/stat that follow the name, so the first one is the state. See proc(5).
std::vector<std::string> process_stat_fields(const std::string& pid);

struct MountEntry {
  std::string path;
  std::string type;
  // No two present mounts have the same pair. It stays if a directory above the mount point is renamed.
  std::string id_and_device;
  bool is_read_only =
      false;  // true if it was mounted so; a disk that has become read-only after an error is not
};

// Returns the mounts of this process in the kernel's order, including those that a later mount hides.
std::vector<MountEntry> read_mounts();
// Returns the ID of the mount that an open file is on. The device would not do, because a bind mount may have the device of its
// directory, and a file of overlayfs may not. statx() returns the ID only since Linux 5.8.
std::optional<uint64_t> mount_id_of(int descriptor);
// `path` is absolute and has no links. False if there is no such file, or if the system cannot tell. Keeps the POSIX locks of this process.
bool is_mount_point(const std::string& path);

}  // namespace dqlite::base
