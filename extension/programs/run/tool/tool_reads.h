// Notices a refused read in any process of a tool. A tool may ignore that error, as the sqlite3 shell does in `.dump`, and its
// result would then look like that of an empty database.
#pragma once

#include "codec/base/status.h"

namespace dqlite::launcher {

// Called once, before the tool is started.
Status watch_tool_reads();
// Returns an error if a read has been refused. Called after the tool has exited.
Status check_tool_reads();

}  // namespace dqlite::launcher
