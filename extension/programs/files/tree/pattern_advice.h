// Finds the patterns of `--files-exclude` that would miss the files that were meant. It changes the meaning of no pattern. Any thread.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {

// Refuses the syntax of other tools, which fnmatch() would take literally. The disk is not read, because all machines must
// accept the same options at every start.
Status check_pattern_syntax(const std::string& pattern, const std::vector<Root>& roots);
// Returns a warning if the pattern is a path of this machine outside the roots, and otherwise an empty text. Blocks on the disk.
std::string pattern_warning(const std::string& pattern, const std::vector<Root>& roots);

}  // namespace dqlite::launcher::files
