#include "extension/gateway/fork_guard.h"

#include <pthread.h>

#include <iterator>

#include "vfs/sqlite/sqlite_api.h"

namespace dqlite::extension {
namespace {

// SQLite's lock order, outermost first: the VFS asks for random numbers, their generator looks for a VFS when
// it starts, and everybody allocates memory.
constexpr int kMutexes[] = {SQLITE_MUTEX_STATIC_OPEN, SQLITE_MUTEX_STATIC_VFS1, SQLITE_MUTEX_STATIC_PRNG,
                            SQLITE_MUTEX_STATIC_MAIN, SQLITE_MUTEX_STATIC_LRU,  SQLITE_MUTEX_STATIC_PMEM,
                            SQLITE_MUTEX_STATIC_MEM};

void take_mutexes() {
  for (const int mutex : kMutexes) sqlite3_mutex_enter(sqlite3_mutex_alloc(mutex));
}

void give_mutexes_back() {
  for (auto mutex = std::rbegin(kMutexes); mutex != std::rend(kMutexes); ++mutex) {
    sqlite3_mutex_leave(sqlite3_mutex_alloc(*mutex));
  }
}

}  // namespace

void guard_forks() {
  static const int registered = pthread_atfork(take_mutexes, give_mutexes_back, give_mutexes_back);
  (void)registered;
}

}  // namespace dqlite::extension
