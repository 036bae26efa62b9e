// What dqlite-run can tell without starting anything: whether a program's SQLite is reached, and what an open would do.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "extension/open_plan.h"

extern "C" {
#include "extension/programs/common/binaries/reachability.h"
}

namespace dqlite::launcher {

// Examines the file that a command runs; of a script, the interpreter. Unset if there is no such file.
// `is_check`: the file need not be executable, and the explanation is that of describe_program().
std::optional<Reachability> examine_command(const std::vector<std::string>& command, bool is_check);
std::string explanation_of(const Reachability& found);
// True if a word of the command names a shell or a shell script. Earlier words may be wrappers, such as env or gosu.
bool may_run_shell(const std::vector<std::string>& command);

// Returns null until dqlite-run has loaded a dqlite.so of its own version.
const OpenPlanner* loaded_planner();

// Prints what an open would do with the present variables. Returns false if it would be refused.
bool print_open_plan(const std::string& extension, bool has_program);

}  // namespace dqlite::launcher
