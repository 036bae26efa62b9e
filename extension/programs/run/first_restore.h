// The restore that precedes a program which runs the node itself. Called in the process that becomes the program.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Asks for the plan of the start, and restores the node if that says so. A child process does both, and prints a refusal.
Status restore_first(const std::string& directory, const std::string& extension);

// Notes in the environment that a start has compared the node with its archive. The processes that inherit the note skip that
// comparison, because a refusal would take the databases from a running program.
void note_archive_compared(const std::string& directory);

}  // namespace dqlite::launcher
