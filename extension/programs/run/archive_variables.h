// Prepares the variables of the archive (extension/archive/settings/variable_names.h) for the program.
#pragma once

#include <string>
#include <vector>

namespace dqlite::launcher {

// Changes the environment of this process. Called after the options were exported. Returns warnings about variables that
// have no effect.
std::vector<std::string> export_archive_variables();

}  // namespace dqlite::launcher
