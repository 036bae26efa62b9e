// Finds out whether other threads of the application can run while one of them waits inside a SQLite call.
//
// Waiting for the write lock inside a call helps only if the holder's thread can continue and end its transaction.
// Two kinds of applications prevent that [V-B1]:
//
// - Interpreters such as Ruby's hold a global lock during a SQLite call. That lock cannot be seen, but a call that
//   arrives while another thread waits proves that there is none. Until then a deferred transaction waits only for
//   `concurrency_trial`, and after kTrials timeouts not at all.
// - Servers such as Node.js run all connections on a few threads. If all of these waited, none would be left to run
//   the holder's COMMIT. So the last thread waits only if it must.
//
// Called on the application's threads; takes no locks.
#pragma once

#include <atomic>
#include <chrono>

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
  alignas(64) std::atomic<int> waiting_{0};  // on another cache line than what every call reads
  std::atomic<int> trials_{kTrials};
};

}  // namespace dqlite::vfs
