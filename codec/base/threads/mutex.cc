#include "codec/base/threads/mutex.h"

#include <pthread.h>

#include <algorithm>
#include <ctime>

namespace dqlite {

// POSIX measures this wait by the system clock, so the steady clock decides whether the deadline has passed.
// Each step is limited, because a distant deadline would overflow that clock.
bool Mutex::try_lock_until(std::chrono::steady_clock::time_point deadline) {
  using namespace std::chrono;
  if (mutex_.try_lock()) return true;
  for (auto now = steady_clock::now(); now < deadline; now = steady_clock::now()) {
    const nanoseconds end =
        system_clock::now().time_since_epoch() + std::min<nanoseconds>(deadline - now, 1s);
    const timespec until{end / 1s, (end % 1s).count()};
    if (::pthread_mutex_timedlock(mutex_.native_handle(), &until) == 0) return true;
  }
  return false;
}

Condition::Condition() {
  pthread_condattr_t attributes;
  ::pthread_condattr_init(&attributes);
  ::pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);  // the clock of std::chrono::steady_clock
  ::pthread_cond_init(&condition_, &attributes);
  ::pthread_condattr_destroy(&attributes);
}

bool Condition::wait_until(Mutex& mutex, std::chrono::steady_clock::time_point deadline) {
  using namespace std::chrono;
  const nanoseconds end = std::max<nanoseconds>(deadline.time_since_epoch(), 0ns);
  const timespec until{end / 1s, (end % 1s).count()};
  ::pthread_cond_timedwait(&condition_, mutex.mutex_.native_handle(), &until);
  return steady_clock::now() < deadline;
}

}  // namespace dqlite
