#include "codec/base/worker.h"

#include <new>
#include <system_error>
#include <thread>

#include "codec/base/memory_retry.h"
#include "codec/base/thread.h"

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

}  // namespace dqlite::base
