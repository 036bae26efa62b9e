// What happens around fork() [B6, G17, G19].
//
// The child closes the descriptors of its parent's nodes at once, or it would keep their locks, ports, snapshots
// and write locks alive. It starts no thread and waits for nothing, since it may only want to exec. From then on
// it is a process without nodes. Its first open, or the first use of a connection that it has inherited
// (vfs/sqlite/connection.h), makes it a guest, or the host if there is none.
#pragma once

namespace dqlite::extension {

// Called when the library is loaded; a second call does nothing.
void install_fork_handlers();

// Has every later fork hold SQLite's static mutexes. One that a thread of the node held would stay locked in the
// child. Called before this process starts a node or attaches to one, if its SQLite has mutexes.
void lock_sqlite_around_forks();

}  // namespace dqlite::extension
