// Runs one part of the node (the log writer, the applier or the reader), one call at a time.
//
// A part is written as a body that is called when there is work for it, and never waits for more. The node
// gives each part a `ThreadExecutor`, which has a thread of its own; a simulation gives it an executor in
// virtual time. Any thread may call `wake` and `close`.
#pragma once

#include <chrono>
#include <exception>
#include <functional>
#include <optional>

#include "codec/base/clock.h"
#include "codec/base/threads/mutex.h"
#include "codec/base/threads/worker.h"

namespace dqlite::raft {

class SerialExecutor {
 public:
  struct Body {
    // Called at least once after each `wake`, and once more after `close`.
    std::function<void()> work;
    // Called last.
    std::function<void()> end = [] {};
  };

  virtual ~SerialExecutor() = default;
  // `name`: at most 15 characters. `failed`: see Thread.
  virtual Status start(const char* name, Body body, base::Thread::Failed failed) = 0;
  virtual void wake() = 0;
  // Runs pending work on the calling thread, which may block. Returns false if the executor is already
  // running or pausing; it then does the work itself.
  virtual bool work_here() { return false; }
  // Called by `work` alone. The next call of `work` comes when `pause` is over, or at `close`; a `wake` does
  // not shorten the pause.
  virtual void rest(std::chrono::milliseconds pause) = 0;
  virtual void close() = 0;
  // True: the executor has ended, or was never started.
  virtual bool wait_ended(Deadline deadline) = 0;
};

class ThreadExecutor final : public SerialExecutor {
 public:
  Status start(const char* name, Body body, base::Thread::Failed failed) override;
  void wake() override;
  bool work_here() override;
  void rest(std::chrono::milliseconds pause) override { rest_until_ = Clock::now() + pause; }
  void close() override;
  bool wait_ended(Deadline deadline) override { return thread_.wait_ended(deadline); }

 private:
  void run();
  bool wait_for_work();

  Body body_;
  std::optional<Deadline> rest_until_;  // used by the thread that is at work, as is the next one
  std::exception_ptr thrown_;           // by a call on another thread: the executor's own ends by it
  Mutex mutex_;
  Condition changed_;
  bool is_at_work_ DQLITE_GUARDED_BY(mutex_) = true;
  bool woken_ DQLITE_GUARDED_BY(mutex_) = false;  // since the last call began
  bool closed_ DQLITE_GUARDED_BY(mutex_) = false;
  base::Thread thread_;
};

}  // namespace dqlite::raft
