// Prepares the variables of the archive (extension/archive/settings/variable_names.h) for the program.
#pragma once

#include <string>
#include <vector>

namespace dqlite::launcher {

// Changes the environment of this process. Called after the options were exported. Returns warnings about variables that
// have no effect.
std::vector<std::string> export_archive_variables();
// True if the node needs a secret that is in a variable. Called after export_archive_variables().
bool has_secret_in_variable();
// Removes the saved copies of the bucket's secrets. Called before this process becomes the program, which would pass the copies on
// even if it hides the originals from its children.
void forget_saved_secrets();

}  // namespace dqlite::launcher
