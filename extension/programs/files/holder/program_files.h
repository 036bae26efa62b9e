// Finds how the processes of a program use its files, which inotify does not report.
#pragma once

#include <sys/types.h>

#include <set>
#include <string>

#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

struct MappedFiles {
  std::set<std::string>
      keys;  // of the tracked files that are mapped for writing, except those that have only locks
  std::set<pid_t> hidden_processes{};  // whose mappings the kernel does not show, even to their own user
};

// Examines `ancestor` and its descendants. All IDs are those of /proc.
MappedFiles mapped_files(const Tree& tree, pid_t ancestor);

}  // namespace dqlite::launcher::files
