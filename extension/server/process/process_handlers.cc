#include "extension/server/process/process_handlers.h"

#include <pthread.h>
#include <unistd.h>

#include <atomic>
#include <cstdlib>
#include <memory>

#include "codec/base/clock.h"
#include "codec/base/fork.h"
#include "codec/base/log/event_log.h"
#include "extension/server/process/node_registry.h"
#include "raft/log/disk.h"
#include "vfs/link/held_descriptor.h"
#include "vfs/os/files.h"
#include "vfs/os/sqlite_api.h"
#include "vfs/sqlite/connection_registry.h"
#include "vfs/sqlite/error_codes.h"
#include "vfs/sqlite/lock_claim.h"
#include "vfs/sqlite/lock_renewer.h"

namespace dqlite::extension {
namespace {

constexpr std::chrono::milliseconds kLastLinesTime{250};

std::atomic<pid_t> owner{0};  // the process that has the nodes: a child inherits the exit handler

void at_exit() {
  try {
    if (::getpid() != owner) return;
    vfs::end_log();
    vfs::LockRenewer::of_process().release_all(Clock::now() + vfs::LockClaim::kRequestTimeout);
    node_registry().stopper().stop_all(Clock::now() + kExitTime);
    base::flush_events(Clock::now() + kLastLinesTime, true);
  } catch (...) {
    // Memory has run out: the process exits as if it was killed, and loses nothing.
  }
}

// SQLite's lock order below STATIC_OPEN, outermost first: the VFS asks for random numbers, their generator looks
// for a VFS when it starts, and everybody allocates memory.
constexpr int kInnerMutexes[] = {SQLITE_MUTEX_STATIC_VFS1, SQLITE_MUTEX_STATIC_PRNG, SQLITE_MUTEX_STATIC_MAIN,
                                 SQLITE_MUTEX_STATIC_LRU,  SQLITE_MUTEX_STATIC_PMEM, SQLITE_MUTEX_STATIC_MEM};

std::atomic<bool> forks_lock_sqlite{false};
bool fork_holds_sqlite = false;  // guarded by base::begin_fork

// SQLite may hold STATIC_OPEN over xOpen, which takes the locks of this library. Their holders may need
// SQLite's other mutexes.
void prepare_fork() {
  const bool locks_sqlite = forks_lock_sqlite;
  if (locks_sqlite) sqlite3_mutex_enter(sqlite3_mutex_alloc(SQLITE_MUTEX_STATIC_OPEN));
  base::begin_fork();
  vfs::ConnectionRegistry::before_fork();
  fork_holds_sqlite = locks_sqlite;
  if (!locks_sqlite) return;
  for (const int mutex : kInnerMutexes) sqlite3_mutex_enter(sqlite3_mutex_alloc(mutex));
}

void unlock_sqlite() {
  if (!fork_holds_sqlite) return;
  for (const int mutex : kInnerMutexes) sqlite3_mutex_leave(sqlite3_mutex_alloc(mutex));
  sqlite3_mutex_leave(sqlite3_mutex_alloc(SQLITE_MUTEX_STATIC_OPEN));
}

void resume_parent() {
  unlock_sqlite();
  vfs::ConnectionRegistry::after_fork_in_parent();
  base::end_fork_in_parent();
}

void begin_child() {
  unlock_sqlite();
  vfs::ConnectionRegistry::after_fork_in_child();
  base::end_fork_in_child();
  node_registry().close_after_fork();
  vfs::HeldDescriptor::close_all_after_fork();
  vfs::posix_files().close_after_fork();
  std::construct_at(&node_registry());  // in place, since the VFS has its address
}

}  // namespace

void install_exit_handler() {
  // If this fails, exit() runs without the handler: like a kill, which loses nothing.
  if (owner.exchange(::getpid()) == 0) std::atexit(at_exit);
}

void lock_sqlite_around_forks() {
  forks_lock_sqlite = true;
}

void install_fork_handlers() {
  // These are made here, so that no child finds one half-made.
  (void)node_registry();
  (void)vfs::posix_files();
  (void)raft::posix_disk();
  static std::atomic<bool> are_installed{false};
  if (!are_installed.exchange(true)) pthread_atfork(prepare_fork, resume_parent, begin_child);
}

}  // namespace dqlite::extension
