// Lines for SQLite's error log from threads that may not call SQLite [V-D12]. They wait here, in order, until
// an application thread passes them to sqlite3_log (`vfs::pass_on_log_lines`). Any thread.
#pragma once

#include <string>
#include <vector>

#include "codec/base/log/event_log.h"

namespace dqlite::base {

// Adds a line. If the queue is full, the oldest one is dropped. The event log gets it, too.
void queue_log(std::string line, Level level = Level::kWarning);
// Removes and returns all lines. If there are none, that costs one atomic load and no allocation: each read
// transaction asks.
std::vector<std::string> take_log();

}  // namespace dqlite::base
