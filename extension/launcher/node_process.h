// A process that only runs the node of a database, for clients and for the other machines.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Starts the node of `database`, a file or a directory, through libsqlite3.so.0 and waits for SIGTERM, SIGINT or
// SIGHUP. The node shuts down cleanly with exit().
Status run_node(const std::string& database, const std::string& extension);
// Starts a process that does the same until this one exits. Returns when it has opened the node, or after a
// second if the database file exists by then. It founds no cluster, and is no child of this one: the program must
// not meet a child that it has not made. It keeps the descriptor `held` open, unless that is -1.
Status run_node_beside(const std::string& database, const std::string& extension, int held);

}  // namespace dqlite::launcher
