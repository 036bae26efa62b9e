// Makes `new` retry on a node's threads while the process is out of memory, instead of throwing at once.
//
// The work of such a thread cannot be abandoned in the middle. A node that failed because the application had
// briefly reached a memory limit would stay down until its next start, but a node that waits is only slow.
// All other threads get std::bad_alloc as usual. The library has its own C++ runtime, so the application is
// not affected.
#pragma once

namespace dqlite::base {

// Applies to the calling thread until it ends. It gets std::bad_alloc only after ten seconds without memory,
// since others may wait for a lock that it holds.
void wait_for_memory();

// Allocates the C++ runtime's data for the calling thread. Otherwise the thread's first exception does that,
// which may be std::bad_alloc, and if there is no memory for it the C library ends the process.
void have_thread_data();

}  // namespace dqlite::base
