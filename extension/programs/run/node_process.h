// Runs the node of a database in this process, through open_system_sqlite(). The node shuts down cleanly with exit().
#pragma once

#include <functional>
#include <string>

#include "codec/base/status.h"

namespace dqlite::launcher {

enum class NodeProgress : char {
  kWaiting = 1,  // the open has not returned, but the program may start
  kRunning,
  kReady,  // the statements of the program need not wait any longer; may overtake kRunning
};

// Starts the node of `database`, a file or a directory, and waits for SIGTERM, SIGINT, SIGQUIT or SIGHUP.
Status run_node(const std::string& database, const std::string& extension);
// Starts the node without founding a cluster, and waits until the descriptor `until` is readable.
// `report` is called from two threads.
Status run_node_beside_program(const std::string& database, const std::string& extension, int until,
                               const std::function<void(NodeProgress)>& report);
// Does the same for --single. It creates no database file, and reports only kRunning.
Status run_node_for_claims(const std::string& database, const std::string& extension, int until,
                           const std::function<void(NodeProgress)>& report);
// Archives the last transactions of a node that has not shut down cleanly, if there is an archive. If that fails, prints
// the cause and exits.
void flush_archive(const std::string& directory, const std::string& extension);

}  // namespace dqlite::launcher
