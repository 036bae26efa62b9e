#include "extension/process_life.h"

#include <pthread.h>
#include <unistd.h>

#include <cstdlib>

#include "codec/base/clock.h"
#include "extension/node_registry.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

pid_t owner = 0;  // the process that has the nodes

void stop_all_nodes() {
  if (::getpid() != owner) return;
  vfs::end_log();
  node_registry().stop_all(Clock::now() + kExitTime);
}

void at_exit() {
  try {
    stop_all_nodes();
  } catch (...) {
    // Memory has run out: the process ends as if it was killed, and loses nothing.
  }
}

void before_fork() {
  node_registry().before_fork();
}
void after_fork_in_parent() {
  node_registry().after_fork_in_parent();
}
void after_fork_in_child() {
  node_registry().after_fork_in_child();
  // The child has inherited the exit handler, which must end the nodes that the child opens itself.
  if (!node_registry().forked()) owner = ::getpid();
}

bool prepare() {
  owner = ::getpid();
  // If one of these calls fails, exit() or fork() runs without its handler: like a kill, which loses nothing.
  std::atexit(at_exit);
  pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child);
  return true;
}

}  // namespace

void prepare_for_process_end() {
  static const bool prepared = prepare();
  (void)prepared;
}

}  // namespace dqlite::extension
