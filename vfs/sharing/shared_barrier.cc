#include "vfs/sharing/shared_barrier.h"

#include <algorithm>
#include <chrono>

namespace dqlite::vfs {

Status SharedBarrier::pass(Deadline deadline, const Cancel& is_cancelled,
                           const std::function<Status()>& ask) {
  // The end of a barrier wakes all waiting threads, so this step only limits the delay of an interrupt.
  constexpr std::chrono::milliseconds kCancelStep{100};

  const MutexLock lock(mutex_);
  if (!DQLITE_CHECK(checks_, last_passed_ <= last_begun_)) return checks_.failure();
  if (!DQLITE_CHECK(checks_, open_count_ >= 0 && open_count_ <= kMostOpen)) return checks_.failure();
  const uint64_t earlier_barriers = last_begun_;
  const uint64_t earlier_failures = failure_count_;
  while (open_count_ >= kMostOpen) {
    (void)ended_.wait_until(mutex_, std::min(deadline, Clock::now() + kCancelStep));
    if (last_passed_ > earlier_barriers) return Status::ok();

    bool is_over = Clock::now() >= deadline;
    if (!is_over) {
      const MutexUnlock unlocked(mutex_);
      is_over = is_cancelled();
    }
    if (last_passed_ > earlier_barriers) return Status::ok();
    if (!is_over) continue;

    // Only the host knows the cause.
    if (failure_count_ > earlier_failures) return last_failure_;
    return unexplained_timeout();
  }
  return open(ask);
}

Status SharedBarrier::open(const std::function<Status()>& ask) {
  const uint64_t number = ++last_begun_;
  open_count_++;

  Status status;
  try {
    const MutexUnlock unlocked(mutex_);
    status = ask();
  } catch (...) {
    open_count_--;
    throw;
  }

  open_count_--;
  ended_.notify_all();
  if (status.is_ok()) {
    last_passed_ = std::max(last_passed_, number);
  } else {
    last_failure_ = status;
    failure_count_++;
  }
  return status;
}

}  // namespace dqlite::vfs
