#include "codec/base/fork.h"

#include <pthread.h>

namespace dqlite::base {
namespace {

// Readers pass a writer that waits, as is the default of glibc and musl. So the owner of a NoFork may wait for
// a thread that needs one, too.
pthread_rwlock_t fork_lock = PTHREAD_RWLOCK_INITIALIZER;

}  // namespace

void begin_fork() {
  pthread_rwlock_wrlock(&fork_lock);
}

void end_fork_in_parent() {
  pthread_rwlock_unlock(&fork_lock);
}

// The lock is made anew and not unlocked: the C library knows its holder as a thread of the parent.
void end_fork_in_child() {
  pthread_rwlock_init(&fork_lock, nullptr);
  fork_generation++;
}

NoFork::NoFork() {
  pthread_rwlock_rdlock(&fork_lock);
}

NoFork::~NoFork() {
  pthread_rwlock_unlock(&fork_lock);
}

}  // namespace dqlite::base
