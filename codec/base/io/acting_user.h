// Lets root make a system call as another user. Any thread; only the calling thread changes its user.
//
// In a container, root often lacks CAP_KILL, CAP_LEASE, CAP_FOWNER or CAP_SYS_PTRACE. But it has CAP_SETUID if it can start a program as
// another user, and that user needs no capability for its own processes and files.
#pragma once

#include <sys/types.h>

#include <functional>

namespace dqlite::base {

// `capability` is a CAP_ constant. Returns true also if the kernel does not answer.
bool has_capability(int capability);

// These two run `action`, and keep its errno. They return false without running it if this thread cannot become that user.
// The first changes the IDs that count for files, leases and /proc. The second also changes the ID that counts for signals.
bool access_files_as(uid_t user, gid_t group, const std::function<void()>& action);
bool send_signals_as(uid_t user, const std::function<void()>& action);

}  // namespace dqlite::base
