// The shell that `dqlite-ctl sql` is at a terminal. Rows go to standard output, and everything else to standard error.
#pragma once

#include "extension/programs/ctl/subcommand.h"

namespace dqlite::ctl {

// Returns after Ctrl-D or .quit. Fails after SIGTERM or SIGHUP, if the last statement has failed or was not run, or if a script or
// a transaction with an error lacks its COMMIT. The target must have opened its database.
Status run_shell(const Invocation& invocation);

}  // namespace dqlite::ctl
