// Refuses a command line of --single that leaves open what happens to the program's files, or to its responses. No default is safe: without
// --files a failover loses the files, and a guessed directory may be shared with other programs, whose writes a waiter would undo.
#pragma once

#include "extension/programs/run/run_options.h"

namespace dqlite::launcher {

// Returns kInvalid, with a command for each choice.
Status check_required_choices(const Options& options);

}  // namespace dqlite::launcher
