#include "extension/server/gateway/service.h"

#include <algorithm>

namespace dqlite::extension {

bool Service::enter() {
  const MutexLock lock(mutex_);
  if (is_over()) return false;
  inside_++;
  return true;
}

void Service::leave() {
  const MutexLock lock(mutex_);
  if (--inside_ == 0) emptied_.notify_all();
}

void Service::count_answer(int change) {
  const MutexLock lock(mutex_);
  answers_ += change;
  if (answers_ == 0) emptied_.notify_all();
}

bool Service::wait_answered(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (answers_ != 0 && emptied_.wait_until(mutex_, deadline)) {
  }
  return answers_ == 0;
}

void Service::end(Phase phase) {
  const MutexLock lock(mutex_);
  phase_ = std::max(phase_.load(), phase);
}

bool Service::wait_empty(Deadline deadline) {
  const MutexLock lock(mutex_);
  while (inside_ != 0 && emptied_.wait_until(mutex_, deadline)) {
  }
  return inside_ == 0;
}

}  // namespace dqlite::extension
