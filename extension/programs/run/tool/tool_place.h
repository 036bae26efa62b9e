// Asks the cluster who holds the lock that a tool needs. Calls block, and print their failures. They load the extension only in a child
// process, so the caller can still become a supervisor.
#pragma once

#include <chrono>
#include <optional>
#include <string>

#include "codec/cluster_lock.h"
#include "extension/programs/common/active_run.h"

namespace dqlite::launcher {

// A tool waits this long for a leader, for the start of the program on this machine, or for a free lock.
inline constexpr std::chrono::seconds kToolWaitTime{15};

struct ToolLock {
  std::string directory;  // of the node
  std::string name;
  std::string extension;
};

// Returns true when the lock's program runs on this machine, or the tool may take the lock.
bool await_place_for_tool(const ToolLock& lock);
// True if a majority confirms that the run still has the lock.
bool confirm_run(const ToolLock& lock, const ActiveRun& run);

// Fails if the answer shows that another machine holds the lock.
Status check_not_held_elsewhere(const codec::LockAnswer& answer);
// Returns the error after kToolWaitTime. `obstacle` is that of this machine's files, and may be empty.
Status tool_wait_failure(const codec::LockAnswer& answer, const std::string& obstacle);
Status run_ended_before_tool();
// Called while the processes that a successful tool has left behind are being ended. Prints only once.
void warn_of_tool_leftovers();

}  // namespace dqlite::launcher
