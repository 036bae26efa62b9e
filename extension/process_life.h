// What a process with running nodes does at exit() and fork() [B6].
//
// exit() hands leadership over and moves committed transactions into the database files, within kExitTime in
// all. It waits for no reader, write turn or thread beyond that time, so it may be called inside a statement,
// and while other threads run.
//
// A forked child closes the nodes' descriptors at once, or it would keep the parent's locks and ports alive.
// The nodes do not work in the child, and its exit() does not touch them.
//
// A process that is killed, or ends by _exit(), needs none of this.
#pragma once

#include <chrono>

#include "codec/base/clock.h"

namespace dqlite::extension {

constexpr std::chrono::seconds kExitTime{2};

// Returns when so many parts of the time until `end` have passed.
inline Deadline part_of_time(Deadline end, int parts, int of) {
  const Deadline now = Clock::now();
  return now < end ? now + (end - now) / of * parts : now;
}

// Installs the handlers; a second call does nothing. Called before the first node starts, and not at load,
// since servers load the extension first and fork later.
void prepare_for_process_end();

}  // namespace dqlite::extension
