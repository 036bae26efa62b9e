// The order of events under the supervisor: the node starts, the program starts, the program ends, the node stops.
#pragma once

#include "extension/programs/run/supervisor/node_keeper.h"
#include "extension/programs/run/supervisor/program.h"

namespace dqlite::launcher {

// Returns when the program and the node have ended. `signals` is a signalfd for all signals.
//
// `gate` is the socket to the future program, which sends a byte when the node may start. It then gets a byte when the node
// is ready for it. If the node cannot start, the socket is closed instead.
// If `gate` is negative, the caller has started the node, and the program watches it.
void run_supervisor_loop(Program& program, NodeKeeper& node, int signals, int gate);

}  // namespace dqlite::launcher
