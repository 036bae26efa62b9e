// The child process of a launcher that waits for the lock. It keeps the directories current, and reports whether the launcher may get
// the lock. It may be killed at any moment.
#pragma once

#include "extension/programs/run/files/session.h"

namespace dqlite::launcher::files {

// `supervisor` is the socket for the FilesReports.
[[noreturn]] void run_waiter_process(const FilesTask& task, int supervisor);

}  // namespace dqlite::launcher::files
