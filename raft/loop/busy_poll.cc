#include "raft/loop/busy_poll.h"

#include <algorithm>

namespace dqlite::raft {

Clock::duration BusyPoll::timeout(Clock::time_point now) const {
  const bool is_worth_it = short_waits_ >= kShortWaitsInARow && now >= sleeps_until_;
  return is_worth_it ? Clock::duration(kShortWait) : Clock::duration::zero();
}

void BusyPoll::ended(Clock::duration wait) {
  short_waits_ =
      std::clamp(short_waits_ + (wait <= kShortWait ? 1 : -kShortWaitsInARow), 0, 2 * kShortWaitsInARow);
}

void BusyPoll::polled(Clock::time_point last, Clock::time_point now) {
  if (now - last < kKeptAway) return;
  sleeps_until_ = now + std::min<Clock::duration>(kSleepFactor * (now - last), kLongestSleep);
}

}  // namespace dqlite::raft
