// Recognizes patterns of `--files-exclude` that are written in the syntax of another tool, and so miss the files that were meant.
// It changes the meaning of no pattern. Calls block on the disk.
#pragma once

#include <string>
#include <vector>

#include "extension/programs/files/tree/selection.h"

namespace dqlite::launcher::files {

// Returns a warning with the options to write instead, or an empty text if the pattern looks right.
std::string pattern_warning(const std::string& pattern, const std::vector<Root>& roots);

}  // namespace dqlite::launcher::files
