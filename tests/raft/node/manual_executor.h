// Executor that works on the test's own thread, when the test calls `run`.
#pragma once

#include "codec/base/clock.h"
#include "raft/loop/serial_executor.h"

namespace dqlite::raft {

class ManualExecutor final : public SerialExecutor {
 public:
  Status start(const char*, Body body, base::Thread::Failed) override {
    body_ = std::move(body);
    return Status::ok();
  }
  void wake() override { woken_ = true; }
  void rest(std::chrono::milliseconds) override { rests_ = true; }
  void close() override { closed_ = true; }
  bool wait_ended(Deadline) override { return ended_; }

  // Does the pending work. False: there is none.
  bool run() {
    const bool is_due = closed_ || (woken_ && !rests_);
    if (!is_due || ended_) return false;
    const bool is_last = closed_;
    woken_ = false;
    body_.work();
    if (!is_last) return true;
    body_.end();
    ended_ = true;
    return true;
  }
  // Ends the pause that `rest` began.
  void end_rest() {
    rests_ = false;
    woken_ = true;
  }
  [[nodiscard]] bool rests() const { return rests_; }

 private:
  Body body_;
  bool woken_ = false;
  bool rests_ = false;
  bool closed_ = false;
  bool ended_ = false;
};

}  // namespace dqlite::raft
