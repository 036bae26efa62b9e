// The main function of the node process, which is the supervisor's child in a session of its own.
//
// It ignores signals, and exits when it gets a byte on its socket. A longer packet is a lock request, or the process ID of a restarted program.
// If the socket ends without a byte, the supervisor has been killed, and the node process waits for the program itself.
#pragma once

#include <chrono>
#include <string>

#include "extension/programs/run/supervisor/program.h"

namespace dqlite::launcher {

struct NodeTask {
  std::string database;   // a file or a directory
  std::string directory;  // of the node
  std::string extension;  // the path of dqlite.so
  // True if the process runs the node. Otherwise it only archives the last transactions after the program.
  bool serves = false;
  bool claims =
      false;  // true under --single: the process also passes lock requests to the node (claim_relay.h)
  // True if the program may be or become a shell, whose commands need the signals to the process group.
  bool may_be_script = false;
  // True if the statements of the program wait for the first start of the node (extension/sql/start_wait.h).
  bool delays_statements = false;
  // True if the program is a service, which its parent starts again if the library has killed it (kill_restarts.h).
  bool restarts_program = false;
  bool is_tool = false;  // true if the program may be killed although nothing restarts it
};

// Sends the values of NodeProgress to `socket`. Starts the node after `pause`. Prints the cause of a failure.
[[noreturn]] void run_node_child(const NodeTask& task, WatchedProgram program, int socket,
                                 std::chrono::milliseconds pause);

}  // namespace dqlite::launcher
