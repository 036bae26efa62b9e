// Renames files that are in the node's way, and that it has no order to destroy. Calls block on the disk.
#pragma once

#include <array>
#include <string>

#include "vfs/os/files.h"

namespace dqlite::vfs {

inline constexpr std::array<const char*, 3> kSideFiles = {"-wal", "-shm", "-journal"};

// Renames the side files of `from` to those of `to`, in the same directory. Durable on return.
Status move_side_files(Files& files, const std::string& from, const std::string& to);

// Renames `from` and its side files, as far as they exist, to `prefix` and the lowest free number. Returns the new
// path. Never replaces a file. Durable on return.
Result<std::string> move_aside(Files& files, const std::string& from, const std::string& prefix);

// Frees the name of one of the node's own small files, which is about to be written anew. What cannot be unlinked,
// such as a directory, is moved aside.
Status free_name(Files& files, const std::string& path);

}  // namespace dqlite::vfs
