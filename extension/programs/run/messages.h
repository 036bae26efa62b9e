// The messages of dqlite-run on standard error, including the warnings of a node that it runs. Any thread.
#pragma once

#include <string>

#include "codec/base/log/journal.h"
#include "codec/base/status.h"

namespace dqlite::launcher {

// Prints one line, whatever `message` contains. `priority` is LOG_ERR or another level of syslog.
void print_problem(int priority, const std::string& message);
void print_warning(const std::string& message);
// Prints the failure, and exits with 1 without running exit handlers.
[[noreturn]] void exit_with_failure(const Status& failure);
// Prints a line that says only that all is well. `omit_progress` is for a tool, whose output cron would mail.
void print_progress(const std::string& message);
void omit_progress();
// From now on, a message is dropped if standard error is a full pipe or socket, whose reader may never return.
void drop_messages_that_would_block();
// Discards the warnings of the extension in this process. Must be called before the extension is loaded.
void silence_node_warnings();

// Returns the error for a failed fork() or pipe(), with errno as its cause.
Status cannot_supervise();
Status program_not_started();
Status node_not_restarted();

}  // namespace dqlite::launcher
