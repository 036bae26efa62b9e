// The supervisor of --serve and --archive. README.md describes its processes. Called before any thread exists.
#pragma once

#include <functional>
#include <string>

#include "codec/base/status.h"
#include "extension/programs/run/supervisor/node_child.h"

namespace dqlite::launcher {

// Starts the supervisor, and then the program when the node is ready for it. `prepare` and `execute` run in the process that is to become
// the program, and only that process returns, with the exit status from `execute`. If `prepare` fails, no node process is started. A
// restart runs only `execute`.
Result<int> start_supervisor(const NodeTask& task, const std::function<Status()>& prepare,
                             const std::function<int()>& execute);
// Tells the program's processes if the node may run in the node process, which ends with the program. The library then kills them
// only with `expects_kill`, and only for a commit in the node of `directory` (vfs/sqlite/unchecked_commit.h).
void export_launcher_node(const std::string& directory, bool expects_kill);
// Prints a warning if the SIGTERM that stops this container cannot reach this process.
void warn_if_hidden_behind_shell();

}  // namespace dqlite::launcher
