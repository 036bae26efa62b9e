// Finds out whether other threads of the application can run while one of them waits inside a SQLite call.
//
// Waiting for the write turn inside a call helps only if the thread that has the turn can go on and end its
// transaction. Two kinds of hosts prevent that [V-B1]:
//
// - Interpreters such as Ruby's hold a global lock during a SQLite call. The lock cannot be seen, but a call
//   that arrives while another thread waits proves that there is none. Until one has arrived, a transaction
//   that reads first waits for the turn only for a short trial, and after kTrials waits in vain not at all.
// - Servers such as Node.js run all connections on a few threads. If each of these waited for the turn, none
//   would be left to run the COMMIT of the transaction that has it. So the last one does not wait unless it
//   must.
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

  // Exists while this thread waits for the write turn.
  class InLine {
   public:
    InLine() { threads_in_line++; }
    ~InLine() { threads_in_line--; }
    InLine(const InLine&) = delete;
    InLine& operator=(const InLine&) = delete;
  };

  // Called by a thread of the application when it enters the VFS, before it waits for anything.
  void called() {
    static thread_local const Known known;
    if (!go_on_.load(std::memory_order_relaxed) && waiting_.load() != 0) go_on_ = true;
  }
  [[nodiscard]] bool go_on() const { return go_on_.load(std::memory_order_relaxed); }

  // True if all other threads that have called, and still live, wait for a write turn.
  [[nodiscard]] static bool is_last() { return threads_in_line.load() + 1 >= threads_known.load(); }

  // True if a transaction that can do without the lock may still wait to find out whether other threads can run.
  [[nodiscard]] bool has_trials_left() const { return trials_.load() > 0; }
  void wait_timed_out() {
    if (trials_.load() > 0) trials_--;
  }

  // Called in a forked child, on its only thread.
  static void reset_after_fork() {
    threads_known = is_known ? 1 : 0;
    threads_in_line = 0;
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
  static inline std::atomic<int> threads_in_line{0};
  static inline thread_local bool is_known = false;

  std::atomic<bool> go_on_{false};
  alignas(64) std::atomic<int> waiting_{0};  // on another cache line than what every call reads
  std::atomic<int> trials_{kTrials};
};

}  // namespace dqlite::vfs
