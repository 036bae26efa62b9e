// The child process of a launcher that holds the lock. It compares all files with the store, reports that the program may start, and then
// stores the program's changes. Its commits have the program's fence.
//
// A byte from the supervisor says that the program has ended. The process then stores the last changes, reports that, marks the clean
// stop, and exits. Any other exit must end the program, and follows a report with the cause.
#pragma once

#include "extension/programs/run/files/session.h"

namespace dqlite::launcher::files {

[[noreturn]] void run_holder_process(const FilesTask& task, const codec::Fence& fence, int supervisor);

}  // namespace dqlite::launcher::files
