// libuv loop of the node: its threads, its inbox, its ticks, and the end of each iteration.
//
// It touches nothing of the application's: not the default loop, not the thread pool, no signal handle. The
// thread that opens the node calls `open` and `start`, any thread posts and pokes, and the loop thread
// everything else.
//
// The loop thread is one of two. Between two iterations it may do the work of an executor (`attend`), which
// saves the two wake-ups that the executor's own thread would cost an entry. If a disk takes long over that,
// the other thread takes the loop over and is the loop thread from then on (raft/loop/loop_ownership.h).
#pragma once

#include <uv.h>

#include <atomic>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"
#include "raft/loop/event_loop.h"
#include "raft/loop/loop_ownership.h"
#include "raft/net/connection.h"

namespace dqlite::raft {

class LoopDelegate {
 public:
  virtual ~LoopDelegate() = default;
  virtual void on_tick() = 0;
  virtual void on_soon() = 0;  // due after `call_soon`
  // Called when everything that arrived was handed out, and the loop is about to wait.
  virtual void on_iteration_end() = 0;
  // Called when the iteration's messages are with the kernel.
  virtual void on_iteration_sent() = 0;
  // True if jobs of `post_gathered` would achieve nothing before another event.
  [[nodiscard]] virtual bool is_gathering() const { return false; }
};

class UvLoop final : public EventLoop {
 public:
  explicit UvLoop(LoopDelegate& delegate) : delegate_(delegate) {}
  ~UvLoop() override;

  Status open();
  // `failed`: an exception has ended the thread. No job is taken, and none is left, when it is called.
  Status start(int tick_ms, base::Thread::Failed failed);
  // Like `post`, but does not wake a loop whose delegate is gathering: the job then runs with the next
  // iteration, at the next tick at the latest. Jobs of both kinds keep their order.
  bool post_gathered(Job job) { return queue(std::move(job), true); }
  // Wakes the loop for an iteration, after a change that the delegate checks for by itself.
  void poke();
  // Closes the loop's handles, which ends it. Everything else on the loop must be closing already.
  void end();
  // True: the loop has ended, or was never started. One of its threads may still work for an executor.
  bool wait_ended(Deadline deadline) { return ownership_.wait_ended(deadline); }

  [[nodiscard]] net::Context& context() { return context_; }

  // --- EventLoop ---
  bool post(Job job) override { return queue(std::move(job), false); }
  void call_soon(int delay_ms) override;  // calls `on_soon`
  void attend(SerialExecutor& executor) override;
  [[nodiscard]] Deadline now() const override { return Clock::now(); }
  [[nodiscard]] Deadline boot_time() const override { return dqlite::boot_time(); }

 private:
  // Time that the loop thread may spend on the work of an executor, before the other thread takes the loop
  // over.
  static constexpr std::chrono::milliseconds kTimeout{20};

  // kTookLong: the other thread has taken the loop over.
  enum class IterationWork : uint8_t { kNone, kDone, kTookLong };

  Status open_handles();
  void drive();
  bool take_over();
  void run_iteration();
  IterationWork work_for_executors();
  bool wait_for_events();
  bool queue(Job job, bool may_wait);
  void wake();
  void woken();
  void run_jobs();
  void refuse_jobs();

  LoopDelegate& delegate_;
  uv_loop_t loop_{};
  // eventfd that wakes the loop. With uv_async_send, a thread that wakes the loop and is preempted by it on
  // the same processor leaves it spinning.
  int wake_descriptor_ = -1;
  uv_poll_t wake_{};
  uv_timer_t timer_{};
  uv_timer_t soon_{};
  bool is_open_ = false;
  net::Context context_;
  std::vector<SerialExecutor*> attended_;  // to be done at the end of this iteration
  Deadline executors_alone_until_;         // after one of them took long
  // True from the end of an iteration after which the delegate was gathering, until the jobs are taken.
  std::atomic<bool> gathers_{false};
  std::atomic<bool> is_woken_{false};  // since the jobs were taken; changes under mutex_
  std::atomic<bool> may_sleep_{true};  // else the loop sees `is_woken_` without a system call
  std::vector<Job> spare_jobs_;        // empty; its memory is reused for `jobs_`
  Mutex mutex_;
  std::vector<Job> jobs_ DQLITE_GUARDED_BY(mutex_);
  bool accepts_ DQLITE_GUARDED_BY(mutex_) = false;
  LoopOwnership ownership_{kTimeout};
  base::Thread thread_;
  base::Thread standby_;
};

}  // namespace dqlite::raft
