// Finds how the processes of a program use its files, which inotify does not report.
#pragma once

#include <sys/types.h>

#include <set>
#include <string>

#include "extension/programs/files/tree/tree.h"

namespace dqlite::launcher::files {

// Returns the keys of the tracked files that descendants of `ancestor` have mapped for writing, as far as /proc shows them. Leaves out
// the files that have only locks.
std::set<std::string> mapped_files(const Tree& tree, pid_t ancestor);
// True if those processes have the file open for writing, and only with O_APPEND.
bool is_only_appended(const FileInfo& file, pid_t ancestor);

}  // namespace dqlite::launcher::files
