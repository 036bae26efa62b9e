// A process that only runs the node of a database, for clients and for the other machines.
#pragma once

#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

// Opens `database` through libsqlite3.so.0 and waits for SIGTERM, SIGINT or SIGHUP. The node ends in order with exit().
Status run_node(const std::string& database, const std::string& extension);
// Starts a process that does the same until this one ends, and does not wait for the node. It founds no cluster,
// and is no child of this one: the program must not meet a child that it has not made.
Status run_node_beside(const std::string& database, const std::string& extension);

}  // namespace dqlite::launcher
