// The shell that `dqlite-ctl sql` is at a terminal. Rows go to standard output, and everything else to standard error.
#pragma once

#include "extension/ctl/subcommand.h"

namespace dqlite::ctl {

// Returns after Ctrl-D or .quit, and fails after SIGTERM or SIGHUP. The target must have opened its database.
Status run_shell(const Invocation& invocation);

}  // namespace dqlite::ctl
