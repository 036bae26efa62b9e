#include "raft/pipeline/releases.h"

namespace dqlite::raft {

void Releases::wait(Index index, Deadline deadline) {
  Waiter waiter{index};
  {
    const MutexLock lock(mutex_);
    has_waiters_.store(true);
    if (released_.load() >= index) return;
    waiter.next = std::exchange(first_, &waiter);
  }
  if (waiter.released.wait_until(deadline)) return;

  const MutexLock lock(mutex_);
  Waiter** link = &first_;
  while (*link != nullptr && *link != &waiter) link = &(*link)->next;
  if (*link != nullptr) *link = waiter.next;
}

void Releases::release(Index index) {
  if (index <= released_.load()) return;
  released_.store(index);
  if (!has_waiters_.load()) return;

  const MutexLock lock(mutex_);
  for (Waiter** link = &first_; *link != nullptr;) {
    Waiter& waiter = **link;
    if (waiter.index > index) {
      link = &waiter.next;
      continue;
    }
    *link = waiter.next;
    waiter.released.wake();
  }
  has_waiters_.store(first_ != nullptr);
}

}  // namespace dqlite::raft
