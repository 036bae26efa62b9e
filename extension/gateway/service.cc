#include "extension/gateway/service.h"

#include <algorithm>

#include "codec/base/clock.h"

namespace dqlite::extension {

bool Service::enter() {
  std::lock_guard lock(mutex_);
  if (is_over()) return false;
  inside_++;
  return true;
}

void Service::leave() {
  std::lock_guard lock(mutex_);
  if (--inside_ == 0) emptied_.notify_all();
}

void Service::count_answer(int change) {
  std::lock_guard lock(mutex_);
  answers_ += change;
  if (answers_ == 0) emptied_.notify_all();
}

bool Service::wait_answered(Deadline deadline) {
  std::unique_lock lock(mutex_);
  return emptied_.wait_until(lock, deadline, [this] { return answers_ == 0; });
}

void Service::end(Phase phase) {
  std::lock_guard lock(mutex_);
  phase_ = std::max(phase_.load(), phase);
}

bool Service::wait_empty(Deadline deadline) {
  std::unique_lock lock(mutex_);
  const auto is_empty = [this] { return inside_ == 0; };
  if (deadline != Deadline::max()) return emptied_.wait_until(lock, deadline, is_empty);
  emptied_.wait(lock, is_empty);
  return true;
}

}  // namespace dqlite::extension
