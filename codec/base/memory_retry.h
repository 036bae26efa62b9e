// Makes `new` wait on the threads of a node while the process has no memory left, instead of throwing at
// once.
//
// The work of such a thread cannot be abandoned in the middle. And a node that stopped because its host had
// reached a memory limit for a moment would stay stopped until the next start; one that waits only looks slow
// to the other members. All other threads, above all the host's, get std::bad_alloc as ever. The library has
// a C++ runtime of its own, so nothing changes for the host.
#pragma once

namespace dqlite::base {

// Applies to the calling thread until it ends. It gets std::bad_alloc only after ten seconds without memory,
// since others may wait for a lock that it holds.
void wait_for_memory();

// Allocates the C++ runtime's data for the calling thread. Otherwise the thread's first exception does that,
// which may be std::bad_alloc, and if there is no memory for it the C library ends the process.
void have_thread_data();

}  // namespace dqlite::base
