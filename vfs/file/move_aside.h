// Renames files that are in the node's way, and that it has no order to destroy. Calls block on the disk.
#pragma once

#include <array>
#include <string>
#include <string_view>

#include "vfs/os/files.h"

namespace dqlite::vfs {

inline constexpr std::array<const char*, 3> kSideFiles = {"-wal", "-shm", "-journal"};
// Ends the name of a file that awaits its adoption (vfs/replica/stray_files.h).
inline constexpr std::string_view kCandidateSuffix = ".dqlite-adopting";

// Renames the side files of `from` to those of `to`, in the same directory. Durable on return.
Status move_side_files(Files& files, const std::string& from, const std::string& to);

// Renames `from` and its side files, as far as they exist, to `prefix` and the lowest free number. Returns the new
// path. Never replaces a file. Durable on return.
Result<std::string> move_aside(Files& files, const std::string& from, const std::string& prefix);

// Returns "app.db" for "app.db.aside-1" and "app.db.changed-1", and an empty text for any other name. Inline, because
// dqlite-ctl does not link this module.
inline std::string name_before_move(const std::string& name) {
  const std::string stem = name.substr(0, name.find_last_not_of("0123456789") + 1);
  if (stem == name || !(stem.ends_with(".aside-") || stem.ends_with(".changed-"))) return "";
  return stem.substr(0, stem.rfind('.'));
}

// Frees the name of one of the node's own small files, which is about to be written anew. What cannot be unlinked,
// such as a directory, is moved aside.
Status free_name(Files& files, const std::string& path);

// The copy of a dropped database has at most this much of its name. With more, the name of the copy's journal could
// exceed 255 bytes.
constexpr size_t kLongestCopyStem = 215;

}  // namespace dqlite::vfs
