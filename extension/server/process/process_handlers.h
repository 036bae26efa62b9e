// What a process with running nodes does at exit() [B6], and around fork() [G17, G19].
//
// exit() leaves the node to a guest. The last process hands leadership over and moves committed transactions
// into the database files, within kExitTime; a last guest may first take 5 s to take over, the other members may need
// this node for 25 s (raft/node/leaving.h), and each archive adds up to its exit_wait=. It waits for no reader, write lock
// or thread beyond that, so it may be called inside a statement, and while other threads run.
//
// If a process is killed, or exits by _exit(), the next host does this work.
//
// A forked child closes the descriptors of its parent's nodes at once, or it would keep their locks, ports, snapshots
// and write locks alive. It starts no thread and waits for nothing, since it may only want to exec. From then on
// it is a process without nodes. Its first open, or the first use of a connection that it has inherited
// (vfs/sqlite/connection.h), makes it a guest, or the host if there is none.
#pragma once

#include <chrono>

namespace dqlite::extension {

constexpr std::chrono::seconds kExitTime{2};

// Installs the handler for exit(), once. Called before this process starts a node or attaches to one.
void install_exit_handler();

// Called when the library is loaded; a second call does nothing.
void install_fork_handlers();

// Has every later fork hold SQLite's static mutexes. One that a thread of the node held would stay locked in the
// child. Called before this process starts a node or attaches to one, if its SQLite has mutexes.
void lock_sqlite_around_forks();

}  // namespace dqlite::extension
