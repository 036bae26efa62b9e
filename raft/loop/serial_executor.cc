#include "raft/loop/serial_executor.h"

namespace dqlite::raft {

Status ThreadExecutor::start(const char* name, Body body, base::Thread::Failed failed) {
  body_ = std::move(body);
  return thread_.start(
      name, [this] { run(); }, std::move(failed));
}

void ThreadExecutor::wake() {
  {
    MutexLock lock(mutex_);
    if (std::exchange(woken_, true) || is_at_work_) return;
  }
  changed_.notify_one();  // without the mutex, which the woken thread takes first
}

void ThreadExecutor::close() {
  MutexLock lock(mutex_);
  closed_ = true;
  changed_.notify_all();
}

// The executor's own thread sleeps on, unless there is more to do.
bool ThreadExecutor::work_here() {
  {
    MutexLock lock(mutex_);
    if (is_at_work_ || rest_until_ || thrown_ || closed_) return false;
    is_at_work_ = true;
    woken_ = false;
  }
  try {
    body_.work();
  } catch (...) {
    thrown_ = std::current_exception();
  }
  MutexLock lock(mutex_);
  is_at_work_ = false;
  if (rest_until_ || thrown_ || woken_ || closed_) changed_.notify_one();
  return true;
}

void ThreadExecutor::run() {
  bool is_running = true;
  while (is_running) {
    is_running = wait_for_work();
    if (thrown_) std::rethrow_exception(thrown_);
    body_.work();
  }
  body_.end();
}

// Returns false after `close`.
bool ThreadExecutor::wait_for_work() {
  MutexLock lock(mutex_);
  is_at_work_ = false;
  while (is_at_work_ || (!closed_ && !thrown_ && (!woken_ || rest_until_))) {
    if (is_at_work_ || !rest_until_) {
      changed_.wait(mutex_);
    } else if (!changed_.wait_until(mutex_, *rest_until_)) {
      break;
    }
  }
  rest_until_.reset();
  woken_ = false;
  is_at_work_ = true;
  return !closed_;
}

}  // namespace dqlite::raft
