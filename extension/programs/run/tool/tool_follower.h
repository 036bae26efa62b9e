// Runs a tool as a part of the run that is active on this machine, and stands in for it like any supervisor. Called before any thread
// exists.
#pragma once

#include <functional>
#include <optional>

#include "extension/programs/run/files/session.h"
#include "extension/programs/run/tool/tool_place.h"

namespace dqlite::launcher {

struct FollowedTool {
  ToolLock lock;
  std::optional<files::FilesTask> files;
  bool may_be_script = false;    // see NodeTask
  std::function<int()> execute;  // called in a forked child; returns an exit status if the tool cannot be run
};

// True if this process was started by the program or a tool of that lock, whose launcher then ends it with the run.
bool is_part_of_run(const files::FilesTask& files);

// Called in the tool's process, which still dies with its supervisor afterwards.
Status become_tool_user(const Credentials& user);

// Exits like the tool once its changes are stored. Exits with 1 if they are not, if the run has ended first, or after a refused read. `run` is unset if
// `is_part_of_run`.
[[noreturn]] void follow_with_tool(const FollowedTool& tool, const std::optional<ActiveRun>& run);

}  // namespace dqlite::launcher
