// Says what an open of DQLITE_DATABASE would do, without changing a file or starting a node.
//
// open_plan.cc is part of dqlite.so, so that it makes the checks of a real open with the same functions. That library
// exports only its entry point. When it is loaded into dqlite-run, it passes the planner to dqlite_run_take_planner().
//
// No other machine is asked, except the store of a new node's archive. The identity of an existing node is not read,
// because that requires its lock.
#pragma once

namespace dqlite::launcher {

// Calls `print` for each line. Returns false if the open would be refused. Without a program, dqlite-run itself opens.
using OpenPlanner = bool(bool has_program, void (*print)(const char* line));

}  // namespace dqlite::launcher
