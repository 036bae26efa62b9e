#include "raft/node/thread.h"

#include <system_error>

#include "codec/base/clock.h"
#include "codec/base/patient_memory.h"
#include "codec/base/thread.h"

namespace dqlite::raft {

Thread::~Thread() {
  if (thread_.joinable()) thread_.join();
}

Status Thread::start(const char* name, std::function<void()> body, Failed failed) {
  try {
    thread_ = base::start_thread(name, [name, ended = ended_, run = std::move(body),
                                        failed = std::move(failed)] {
      base::wait_for_memory();
      try {
        run();
      } catch (const std::exception& error) {
        failed({Code::kIo, std::string("the thread '") + name + "' ended by an exception: " + error.what()});
      }
      MutexLock lock(ended->mutex);  // last of all: `wait_ended` joins with this lock held
      ended->is_set = true;
      ended->changed.notify_all();
    });
  } catch (const std::system_error& error) {
    return {Code::kIo, std::string("the thread '") + name + "' cannot be started: " + error.what()};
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

}  // namespace dqlite::raft
