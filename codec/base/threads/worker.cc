#include "codec/base/threads/worker.h"

#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <new>
#include <thread>

#include "codec/base/threads/memory_retry.h"
#include "codec/base/threads/thread.h"

namespace dqlite::base {

namespace {

// The report needs memory, and a lack of it is the usual cause. An exception that left the thread would abort
// the application, so the report is retried until there is memory again.
void report_exception(const char* name, const std::exception& error, const Thread::Failed& failed) {
  constexpr std::chrono::milliseconds kThreadRetryInterval{100};
  while (true) {
    try {
      return failed(
          {Code::kIo, std::string("thread '") + name + "' exited with an exception: " + error.what()});
    } catch (const std::bad_alloc&) {
      std::this_thread::sleep_for(kThreadRetryInterval);
    }
  }
}

}  // namespace

Thread::~Thread() {
  if (thread_.joinable()) thread_.join();
}

Status Thread::start(const char* name, std::function<void()> body, Failed failed) {
  try {
    thread_ = start_thread(name, [name, ended = ended_, run = std::move(body), failed = std::move(failed)] {
      wait_for_memory();
      try {
        run();
      } catch (const std::exception& error) {
        report_exception(name, error, failed);
      }
      MutexLock lock(ended->mutex);  // last of all: `wait_ended` joins with this lock held
      ended->is_set = true;
      ended->changed.notify_all();
    });
  } catch (const std::system_error& error) {
    return {Code::kIo, std::string("cannot start thread '") + name + "': " + error.what()};
  }
  return Status::ok();
}

bool Thread::wait_ended(Deadline deadline) {
  MutexLock lock(ended_->mutex);
  if (!thread_.joinable()) return true;
  while (!ended_->is_set) {
    if (!ended_->changed.wait_until(ended_->mutex, deadline) && !ended_->is_set) return false;
  }
  if (thread_.joinable()) thread_.join();  // another waiter may have been faster
  return true;
}

void Worker::start(Deadline first_step) {
  const MutexLock lock(mutex_);
  if (is_stopping_ || thread_.joinable()) return;
  thread_ = start_thread(name_, [this, first_step] { run(first_step); });
}

Status Worker::try_start() {
  try {
    start();
  } catch (const std::system_error& error) {
    return {Code::kIo, std::string("cannot start a thread: ") + error.what()};
  }
  return Status::ok();
}

void Worker::wake() {
  const MutexLock lock(mutex_);
  is_woken_ = true;
  changed_.notify_all();
}

void Worker::stop() {
  const MutexLock lock(mutex_);
  is_stopping_ = true;
  changed_.notify_all();
}

void Worker::join() {
  stop();
  mutex_.lock();
  std::thread thread = std::move(thread_);
  mutex_.unlock();
  if (thread.joinable()) thread.join();
}

bool Worker::sleep_until(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (!is_stopping_ && changed_.wait_until(mutex_, deadline)) continue;
  return !is_stopping_;
}

bool Worker::is_running() {
  const MutexLock lock(mutex_);
  return thread_.joinable();
}

bool Worker::is_this_thread() {
  const MutexLock lock(mutex_);
  return thread_.get_id() == std::this_thread::get_id();
}

void Worker::run(Deadline due) {
  on_no_memory_ == OnNoMemory::kWait ? wait_for_memory() : have_thread_data();
  while (wait_for_work(due)) {
    try {
      due = step_();
    } catch (const std::exception&) {
      due = Clock::now() + kPauseAfterException;
      sleep_until(due);
    }
  }
}

bool Worker::wait_for_work(Deadline due) {
  const MutexLock lock(mutex_);
  while (!is_stopping_ && !is_woken_ && Clock::now() < due) {
    due == kWhenWoken ? changed_.wait(mutex_) : (void)changed_.wait_until(mutex_, due);
  }
  is_woken_ = false;
  return !is_stopping_;
}

void lower_thread_priority() {
  constexpr int kOneThread = 1;       // IOPRIO_WHO_PROCESS
  constexpr int kWhenIdle = 3 << 13;  // IOPRIO_CLASS_IDLE
  if (has_syscall_filter()) return;
  (void)::setpriority(PRIO_PROCESS, static_cast<id_t>(::syscall(SYS_gettid)), 19);
  (void)::syscall(SYS_ioprio_set, kOneThread, 0, kWhenIdle);
}

}  // namespace dqlite::base
