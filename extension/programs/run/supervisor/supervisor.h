// The supervisor of --serve and --archive. README.md describes its processes. Called before any thread exists.
#pragma once

#include <functional>

#include "codec/base/status.h"
#include "extension/programs/run/supervisor/node_child.h"

namespace dqlite::launcher {

// Starts the supervisor. Returns only in the process that is to become the program, when the node is ready for it.
// `prepare` runs in that process first. If it fails, no node process is started.
Status start_supervisor(const NodeTask& task, const std::function<Status()>& prepare);
// Tells the program's processes if the node may run in the node process, which ends with the program. The library then
// never kills them (vfs/sqlite/unchecked_commit.h).
void export_launcher_node();
// Prints a warning if the SIGTERM that stops this container cannot reach this process.
void warn_if_hidden_behind_shell();

}  // namespace dqlite::launcher
