// What a process with running nodes does at exit() [B6].
//
// exit() leaves the node to a guest. The last process hands leadership over and moves committed transactions
// into the database files, within kExitTime; a last guest may first take 5 s to take over. It waits for no
// reader, write lock or thread beyond that, so it may be called inside a statement, and while other threads
// run.
//
// A process that is killed, or exits by _exit(), needs none of this.
#pragma once

#include <chrono>

namespace dqlite::extension {

constexpr std::chrono::seconds kExitTime{2};

// Installs the handler, once. Called before this process starts a node or attaches to one.
void install_exit_handler();

}  // namespace dqlite::extension
