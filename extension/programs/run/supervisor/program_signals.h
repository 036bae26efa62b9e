// Sends signals to the program's processes, which may have changed their user. Any thread.
#pragma once

#include <sys/types.h>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Like kill(), so a negative `target` is a process group. If the kernel refuses the signal, it is sent as the process's own user.
// Returns kRefused, with the remedy, if a running process has still not got it. A process that has exited is no failure.
Status send_signal(pid_t target, int signal);

}  // namespace dqlite::launcher
