// The waits of dqlite-run, and of its program, for the first start of a node with `join`. They have no time limit, and the node
// names the obstacle (admin::kStartObstacle). Application threads.
//
// With --import, the start of the program waits. With --serve, only its statements do, so that a program that does not need its
// database still starts. Until the node is first ready, the supervisor holds the *start lock*: a read lock on one byte of the
// node's directory, whose offset the program finds in DQLITE_RUN_START. So a worker that starts during a later outage keeps its
// timeouts.
#pragma once

#include <optional>
#include <string>

#include "codec/base/status.h"

namespace dqlite::extension {

constexpr const char* kStartLockVariable = "DQLITE_RUN_START";

// True if the stored identity of the node is that of a member.
bool is_stored_member(const std::string& directory);

// Starts the node, waits until it is ready, and prints the obstacle. Does nothing without `join` in the environment. A
// restarted member of a complete cluster does not wait. `served` is the database of --serve, or empty for a directory; it is
// unset for --import.
Status await_first_readiness(const std::string& directory, bool was_member,
                             const std::optional<std::string>& served = std::nullopt);

// Sets the hooks of vfs/access/start_wait.h. Called after the environment has been read.
void install_start_wait();

}  // namespace dqlite::extension
