// Runs a function in a child process, and waits for children. No other thread may hold a lock that the function needs.
//
// An outcome has the form of waitpid(), so 0 means a normal exit with the status 0. While SIGCHLD is ignored, Linux keeps none.
#pragma once

#include <sys/types.h>

#include <functional>
#include <optional>
#include <string>
#include <vector>

namespace dqlite::launcher {

// An outcome that is neither an exit nor a stop.
constexpr int kUnknownOutcome = -1;

// Returns `words` as exec() takes them.
std::vector<char*> pointers_to(const std::vector<std::string>& words);
// Waits until a child has exited, even if a signal arrives, and returns its outcome.
int await_child(pid_t child);
// Sends SIGKILL, and waits for the exit.
void kill_child(pid_t child);
// Returns the outcome of a child that exits with the result of `body`, without exit handlers. Returns nothing, with errno, if
// fork() fails.
std::optional<int> run_in_child(const std::function<int()>& body);

}  // namespace dqlite::launcher
