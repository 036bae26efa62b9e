// Runs a service once, in the order of systemd: ExecStart=, ExecStartPost=, and after SIGTERM or its own exit, ExecStop= and KillSignal=.
#pragma once

#include <optional>

#include "extension/programs/common/active_run.h"
#include "extension/programs/run/unit/unit_processes.h"

namespace dqlite::launcher {

// Called in the process that a supervisor has forked as its program. Exits like the service's main process. After a crash, it leaves the
// remaining processes to the supervisor. `directory` is the node's. With `announced`, other units can follow the run.
[[noreturn]] void run_unit_program(const UnitDescription& unit, const Launch& launch,
                                   const std::string& directory, const std::optional<RunDetails>& announced);

}  // namespace dqlite::launcher
