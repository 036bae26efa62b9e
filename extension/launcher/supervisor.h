// With --serve, dqlite-run stays the parent of the program, and exits only after the node.
//
// When the first process of a container exits, Linux kills all others. If that process were the program, or a small
// init that waits for the program, the node would get no time to hand over and to write its checkpoint.
#pragma once

#include "codec/base/status.h"

namespace dqlite::launcher {

// False if a service manager has started this process. It must be able to address the program itself, and it waits
// for all processes of the service anyway.
bool needs_supervisor();

// Forks, and returns in the child, with a close-on-exec descriptor that the node must hold until it exits.
//
// The parent never returns. It passes signals on to the child and reaps orphans. When the child has exited and the
// descriptor is closed, it exits as the child did. If the parent is killed, the child is killed, too.
Result<int> fork_under_supervisor();

}  // namespace dqlite::launcher
