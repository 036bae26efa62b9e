// The restore that precedes a program which runs the node itself. Called in the process that becomes the program.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// True if the node of `directory` must be restored before the program starts.
bool needs_restore(const std::string& directory);
// Restores the node in a child process, which prints the cause of a failure.
Status restore_first(const std::string& directory, const std::string& extension);

}  // namespace dqlite::launcher
