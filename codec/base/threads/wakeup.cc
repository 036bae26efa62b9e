#include "codec/base/threads/wakeup.h"

#include <linux/futex.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <ctime>
#include <utility>

namespace dqlite::base {

// The address may belong to another futex by now. Every user of futexes must expect such wake-ups (futex(2)).
void Wakeup::Delivery::deliver() {
  if (address_ != nullptr) syscall(SYS_futex, std::exchange(address_, nullptr), FUTEX_WAKE_PRIVATE, 1);
}

bool Wakeup::wait_until(Deadline deadline) {
  uint32_t idle = kIdle;
  state_.compare_exchange_strong(idle, kAsleep);
  while (state_.load() == kAsleep) {
    const std::chrono::nanoseconds left = deadline - Clock::now();
    if (left.count() <= 0) break;
    const timespec timeout{left.count() / std::nano::den, left.count() % std::nano::den};
    syscall(SYS_futex, &state_, FUTEX_WAIT_PRIVATE, kAsleep, &timeout);
  }
  return state_.exchange(kIdle) == kWoken;
}

void Wakeup::wake() {
  Delivery at_once;
  wake(at_once);
}

void Wakeup::wake(Delivery& later) {
  later.deliver();
  if (state_.exchange(kWoken) == kAsleep) later.address_ = &state_;
}

}  // namespace dqlite::base
