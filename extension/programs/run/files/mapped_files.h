// Finds the files that a program may change through memory, which inotify does not report.
#pragma once

#include <sys/types.h>

#include <set>
#include <string>

#include "extension/programs/run/files/tree.h"

namespace dqlite::launcher::files {

// Returns the keys of the tracked files that descendants of `ancestor` have mapped for writing, as far as /proc shows them.
std::set<std::string> mapped_files(const Tree& tree, pid_t ancestor);

}  // namespace dqlite::launcher::files
