// The supervisor of `--single`. README.md describes its processes. Called before any thread exists.
#pragma once

#include <functional>

#include "codec/base/status.h"
#include "extension/programs/common/active_run.h"
#include "extension/programs/run/files/session.h"
#include "extension/programs/run/single/service_command.h"
#include "extension/programs/run/single/single_options.h"
#include "extension/programs/run/supervisor/node_child.h"

namespace dqlite::launcher {

// Runs the node, and the program whenever this launcher holds the lock. Exits like the program, and returns only if it cannot
// begin. `execute` runs the program in a child process, and returns an exit status if that fails.
Status supervise_single(const NodeTask& task, const SingleOptions& options,
                        const std::optional<files::FilesTask>& files, ServiceCommand& command,
                        const std::function<int(const RunDetails&)>& execute);

}  // namespace dqlite::launcher
