// Keeps SQLite usable in a child process that is forked while a thread of the node is inside SQLite.
//
// A child has one thread, and a copy of every mutex in its state at the fork. A static mutex of SQLite that
// another thread held would stay locked for ever, and the child, which may well use SQLite for files of its
// own, would hang. So the forking thread first locks SQLite's static mutexes, in SQLite's own lock order, and
// both processes unlock them after the fork.
#pragma once

namespace dqlite::extension {

// Installs the handlers; a second call does nothing. Called before the first thread of the node
// that calls SQLite.
void guard_forks();

}  // namespace dqlite::extension
