// The system calls by which libuv creates, uses and closes descriptors.
//
// libuv has descriptors of its own. It aborts the process if its epoll set is gone, and closes a pipe at exit().
// So the build renames these calls in its copy of libuv's archive (CMakeLists.txt), and they pass through the table of
// codec/base/io/descriptor_table.h. After a loss a loop has no events any more, but runs its timers until it is stopped. Any thread.
#pragma once

namespace dqlite::raft {

// True if a loop was created through these calls. That never happens with a shared libuv.
bool has_own_libuv();

}  // namespace dqlite::raft
