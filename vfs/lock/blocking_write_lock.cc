#include "vfs/lock/blocking_write_lock.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

// In each method the Delivery is declared before the MutexLock, so that a thread is woken after the mutex is released.

namespace dqlite::vfs {
namespace {

Deadline end_of_reservation(Clock::duration reservation) {
  return reservation == BlockingWriteLock::kUnlimited ? Deadline::max() : Clock::now() + reservation;
}

std::string name_of_owner(const LockOwner& owner) {
  return owner.is_remote() ? owner.remote_name : "process " + std::to_string(::getpid());
}

}  // namespace

BlockingWriteLock::Sleeper* BlockingWriteLock::sleeper_of(Owner owner) {
  const auto found = std::ranges::find(sleepers_, owner, &Sleeping::owner);
  return found == sleepers_.end() ? nullptr : found->sleeper;
}

// Wakes a new holder, and makes sure that some sleeper is awake when a reservation expires. The newest sleeper is
// chosen for that, because it will stay in the queue longest.
void BlockingWriteLock::after_event(Delivery& delivery) {
  if (std::exchange(known_holder_, lock_.holder()) != lock_.holder()) {
    holder_thread_ = {};
    if (Sleeper* chosen = sleeper_of(lock_.holder())) chosen->signal.wake(delivery);
  }
  const Deadline expiry = lock_.expires_at();
  const auto is_in_time = [expiry](const Sleeping& each) { return each.sleeper->wakes_at <= expiry; };
  if (sleepers_.empty() || std::any_of(sleepers_.rbegin(), sleepers_.rend(), is_in_time)) return;
  sleepers_.back().sleeper->wakes_at = expiry;
  sleepers_.back().sleeper->signal.wake(delivery);
}

bool BlockingWriteLock::acquire(Owner owner, bool may_overtake) {
  Delivery delivery;
  MutexLock lock(mutex_);
  const Deadline now = Clock::now();
  // An expiry is an event of its own: it must wake the next waiter even if `acquire` then runs out of memory.
  lock_.expire(now);
  after_event(delivery);
  if (!lock_.acquire(owner, now, may_overtake)) return false;
  known_holder_ = owner;
  holder_thread_ = std::this_thread::get_id();
  return true;
}

bool BlockingWriteLock::wait(Owner owner, Deadline deadline, Clock::duration reservation) {
  Delivery delivery;
  MutexLock lock(mutex_);
  if (lock_.state(owner) == LockState::kIdle) return false;
  if (sleeper_of(owner) != nullptr) {
    // Another thread waits for this owner: the connection has moved to that thread, or a new one has its address.
    const MutexUnlock unlock(mutex_);
    std::this_thread::sleep_until(deadline);
    return false;
  }
  Sleeper self{deadline};
  sleepers_.push_back({owner, &self});
  lock_.begin_wait(owner, Clock::now());
  while (lock_.holder() != owner && !self.is_term_over && Clock::now() < deadline) {
    {
      Delivery before_sleep;
      after_event(before_sleep);
    }
    const Deadline wakes_at = self.wakes_at;
    {
      const MutexUnlock unlock(mutex_);
      self.signal.wait_until(wakes_at);
    }
    const Deadline now = Clock::now();
    if (now >= self.wakes_at) self.wakes_at = deadline;
    lock_.expire(now);
  }
  sleepers_.erase(std::ranges::find(sleepers_, owner, &Sleeping::owner));
  lock_.end_wait(owner);
  const bool is_holder = lock_.renew(owner, end_of_reservation(reservation));
  after_event(delivery);
  if (is_holder) holder_thread_ = std::this_thread::get_id();
  return is_holder;
}

bool BlockingWriteLock::reserve(Owner owner, Clock::duration reservation) {
  Delivery delivery;
  MutexLock lock(mutex_);
  const bool is_holder = lock_.reserve(owner, end_of_reservation(reservation));
  after_event(delivery);
  return is_holder;
}

bool BlockingWriteLock::renew(Owner owner, Clock::duration reservation) {
  Delivery delivery;
  MutexLock lock(mutex_);
  const bool is_holder = lock_.renew(owner, end_of_reservation(reservation));
  after_event(delivery);
  return is_holder;
}

void BlockingWriteLock::requeue(Owner owner) {
  Delivery delivery;
  MutexLock lock(mutex_);
  lock_.requeue(owner, Clock::now());
  after_event(delivery);
}

void BlockingWriteLock::release(Owner owner) {
  Delivery delivery;
  MutexLock lock(mutex_);
  lock_.release(owner, Clock::now());
  after_event(delivery);
}

void BlockingWriteLock::end_term() {
  MutexLock lock(mutex_);
  lock_.end_term();
  known_holder_ = nullptr;
  holder_thread_ = {};
  for (const auto& [owner, sleeper] : sleepers_) {
    sleeper->is_term_over = true;
    sleeper->signal.wake();
  }
}

LockState BlockingWriteLock::state(Owner owner) {
  MutexLock lock(mutex_);
  return lock_.state(owner);
}

bool BlockingWriteLock::is_holder(Owner owner) {
  MutexLock lock(mutex_);
  return lock_.holder() == owner;
}

BlockingWriteLock::Holder BlockingWriteLock::holder() {
  Delivery delivery;
  MutexLock lock(mutex_);
  const Deadline now = Clock::now();
  lock_.expire(now);
  after_event(delivery);
  if (lock_.holder() == nullptr) return {};
  return {true, lock_.holder()->is_remote(), holder_thread_ == std::this_thread::get_id(),
          lock_.held_for(now), lock_.state(lock_.holder()) == LockState::kHolding};
}

WriteLock::QueueSize BlockingWriteLock::queue_size() {
  MutexLock lock(mutex_);
  return lock_.queue_size();
}

std::optional<BlockingWriteLock::Hold> BlockingWriteLock::hold() {
  MutexLock lock(mutex_);
  if (lock_.state(lock_.holder()) != LockState::kHolding) return std::nullopt;
  return Hold{name_of_owner(*lock_.holder()), lock_.held_for(Clock::now()), lock_.queue_size().waiting};
}

std::string BlockingWriteLock::long_holder(bool for_member) {
  MutexLock lock(mutex_);
  const Clock::duration time = lock_.held_for(Clock::now());
  if (time < timings_.long_hold) return "";
  const LockOwner& owner = *lock_.holder();
  return formatted("{}, for {} s{}", name_of_owner(owner), time / std::chrono::seconds(1),
                   for_member && owner.is_on_this_machine ? " (on the leader's machine)" : "");
}

}  // namespace dqlite::vfs
