#include "raft/loop/loop_ownership.h"

namespace dqlite::raft {

namespace {

// Wake-ups without a release after which the standby thread sleeps until the next release.
constexpr int kMaxIdleChecks = 50;

}  // namespace

Clock::time_point LoopOwnership::release() {
  const Clock::time_point now = Clock::now();
  state_.store(now.time_since_epoch().count());
  if (is_polled_.load()) return now;
  MutexLock lock(mutex_);  // the standby thread sleeps, or checks once more before it does
  changed_.notify_all();
  return now;
}

bool LoopOwnership::reclaim(Clock::time_point released_at) {
  Clock::rep expected = released_at.time_since_epoch().count();
  return state_.compare_exchange_strong(expected, kHeld);
}

void LoopOwnership::end() {
  MutexLock lock(mutex_);
  state_.store(kEnded);
  changed_.notify_all();
}

bool LoopOwnership::take_over() {
  watchers_++;
  const bool is_taken = wait_until_abandoned();
  watchers_--;
  return is_taken;
}

bool LoopOwnership::wait_until_abandoned() {
  int idle_checks = 0;
  MutexLock lock(mutex_);
  while (true) {
    is_polled_.store(idle_checks < kMaxIdleChecks);
    Clock::rep state = state_.load();
    if (state == kEnded) return false;
    const bool is_held = state == kHeld;
    const Clock::time_point too_long = Clock::time_point(Clock::duration(state)) + timeout_;
    if (!is_held && Clock::now() >= too_long && state_.compare_exchange_strong(state, kHeld)) return true;
    idle_checks = is_held ? idle_checks + 1 : 0;
    if (idle_checks > kMaxIdleChecks) {
      changed_.wait(mutex_);
      idle_checks = 0;
    } else {
      changed_.wait_until(mutex_, is_held ? Clock::now() + timeout_ : too_long);
    }
  }
}

bool LoopOwnership::wait_ended(std::chrono::steady_clock::time_point deadline) {
  MutexLock lock(mutex_);
  while (state_.load() != kEnded) {
    if (!changed_.wait_until(mutex_, deadline) && state_.load() != kEnded) return false;
  }
  return true;
}

}  // namespace dqlite::raft
