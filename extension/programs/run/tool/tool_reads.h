// Notices a refused read in any process of a tool. A tool may ignore that error, as the sqlite3 shell does in `.dump`, and its
// result would then look like that of an empty database.
#pragma once

#include "codec/base/status.h"

namespace dqlite::launcher {

// Called once, before the tool is started.
Status watch_tool_reads();
// Called after the tool has exited with 0. If a read has been refused, it prints that and returns true.
bool report_refused_reads();

// For a tool that has no other supervisor. Returns in a child, which is to become the tool. This process then forwards signals, and
// exits like the tool, or with 1 after a refused read. The tool stays in the caller's process group, so that terminals, pipelines and a
// SIGKILL for the group work as they do without this process.
Status fork_watched_tool();

}  // namespace dqlite::launcher
