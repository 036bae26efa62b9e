// A process that only runs the node of a database, for clients and for the other machines.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Starts the node of `database`, a file or a directory, through libsqlite3.so.0 and waits for SIGTERM, SIGINT or
// SIGHUP. The node shuts down cleanly with exit().
Status run_node(const std::string& database, const std::string& extension);
// Starts a process that does the same until this one exits. Returns when it has opened the node, or after a
// second if the database file exists by then and there is no archive. It founds no cluster, and is no child of this
// one: the program must not meet a child that it has not made.
//
// Unless a service manager has started this process, the function returns in a child, which is to become the program.
// dqlite-run stays its parent, and exits only after the node.
// When the first process of a container exits, Linux kills all others. If that process were the program, or a small
// init that waits for the program, the node would get no time to hand over and to write its checkpoint.
Status run_node_beside(const std::string& database, const std::string& extension);
// Leaves the node of `directory` to the program, but restores its databases first, and archives its last transactions if
// the program ends without stopping it. Each is done by a process that runs the node for a moment. Returns like
// `run_node_beside`.
Status run_node_around(const std::string& directory, const std::string& extension);

}  // namespace dqlite::launcher
