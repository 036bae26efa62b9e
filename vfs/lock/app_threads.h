// Finds out whether other threads of the application can run while one of them waits inside a SQLite call.
//
// Waiting for the write lock inside a call helps only if the holder's thread can continue and end its transaction.
// Two kinds of applications prevent that [V-B1]:
//
// - Interpreters such as Ruby's hold a global lock during a SQLite call. That lock cannot be seen, but a call that
//   arrives while another thread waits proves that there is none.
// - Servers such as Node.js run all connections on a few threads. If all of these waited, none would be left to run
//   the holder's COMMIT.
//
// Neither is certain: the holder may only be asleep, and Go starts more threads when it needs them. So a suspicion ends
// a wait before a snapshot, which fails nothing, but ends the wait of a write only after a deadlock (DeadlockHistory).
//
// Called on the application's threads; takes no locks.
#pragma once

#include <atomic>

#include "vfs/lock/deadlock_history.h"

namespace dqlite::vfs {

class AppThreads {
 public:
  // Exists while a thread of the application waits inside a call.
  class Waiting {
   public:
    explicit Waiting(AppThreads& threads) : threads_(threads) { threads_.waiting_++; }
    ~Waiting() { threads_.waiting_--; }
    Waiting(const Waiting&) = delete;
    Waiting& operator=(const Waiting&) = delete;

   private:
    AppThreads& threads_;
  };

  // Exists while this thread waits for the write lock.
  class Queued {
   public:
    Queued() { threads_queued++; }
    ~Queued() { threads_queued--; }
    Queued(const Queued&) = delete;
    Queued& operator=(const Queued&) = delete;
  };

  // Called by a thread of the application when it enters the VFS, before it waits for anything.
  void called() {
    static thread_local const Known known;
    if (!are_concurrent_.load(std::memory_order_relaxed) && waiting_.load() != 0) are_concurrent_ = true;
  }
  [[nodiscard]] bool are_concurrent() const { return are_concurrent_.load(std::memory_order_relaxed); }

  // Called when a connection is used by another thread than before.
  void connection_moved() {
    if (!share_connections()) share_connections_ = true;
  }
  // True if a transaction may end on another thread than the one that began it.
  [[nodiscard]] bool share_connections() const { return share_connections_.load(std::memory_order_relaxed); }

  // Deadlocks in which the holder needed the waiting thread, and those in which it needed another write lock.
  [[nodiscard]] DeadlockHistory& thread_deadlocks() { return thread_deadlocks_; }
  [[nodiscard]] DeadlockHistory& lock_deadlocks() { return lock_deadlocks_; }

  // True if all other threads that have called, and still exist, wait for a write lock.
  [[nodiscard]] static bool is_last() { return threads_queued.load() + 1 >= threads_known.load(); }

  // True if a transaction that can do without the lock may still wait to find out whether other threads can run.
  [[nodiscard]] bool has_trials_left() const { return trials_.load() > 0; }
  void trial_timed_out() {
    if (trials_.load() > 0) trials_--;
  }

  // Called in a forked child, on its only thread.
  static void reset_after_fork() {
    threads_known = is_known ? 1 : 0;
    threads_queued = 0;
  }

  static constexpr int kTrials = 3;

 private:
  struct Known {
    Known() {
      threads_known++;
      is_known = true;
    }
    ~Known() { threads_known--; }
    Known(const Known&) = delete;
    Known& operator=(const Known&) = delete;
  };

  // Counted for the whole process: a thread that waits at another node cannot help here either.
  static inline std::atomic<int> threads_known{0};
  static inline std::atomic<int> threads_queued{0};
  static inline thread_local bool is_known = false;

  std::atomic<bool> are_concurrent_{false};
  std::atomic<bool> share_connections_{false};
  alignas(64) std::atomic<int> waiting_{0};  // on another cache line than what every call reads
  std::atomic<int> trials_{kTrials};
  DeadlockHistory thread_deadlocks_;
  DeadlockHistory lock_deadlocks_;
};

}  // namespace dqlite::vfs
