#include "extension/node/burst_meter.h"

#include <algorithm>
#include <utility>

namespace dqlite::extension {

void BurstMeter::count(const vfs::FollowerCommit& commit, Clock::duration cost, Deadline now) {
  if (!continues_burst(commit, cost, now)) {
    longest_ = std::max(longest_, burst_.leases);
    burst_ = {.total_before = commit.total, .first_at = now};
  }
  // This comes second, because a burst that ended long ago belongs to the period of its last commit.
  advance_period(now);

  burst_.commits++;
  if (commit.begins_lease) burst_.leases++;
  burst_.last_at = now;
}

bool BurstMeter::continues_burst(const vfs::FollowerCommit& commit, Clock::duration cost,
                                 Deadline now) const {
  if (burst_.commits == 0 || now > burst_.last_at + cost + timings_.burst_pause) return false;

  // Neither count includes this transaction.
  const uint64_t all_commits = commit.total - burst_.total_before;
  return 4 * (burst_.commits + 1) >= 3 * (all_commits + 1);
}

void BurstMeter::advance_period(Deadline now) {
  if (now < period_ends_at_) return;

  longest_before_ = std::exchange(longest_, 0);
  if (now >= period_ends_at_ + timings_.burst_memory) longest_before_ = 0;
  period_ends_at_ = now + timings_.burst_memory;
}

bool BurstMeter::justifies_transfer(Clock::duration cost) const {
  const uint64_t longest_recent = std::max(longest_, longest_before_);
  if (burst_.leases < std::clamp(kRatioToRecent * longest_recent, kFewestLeases, kSufficientLeases))
    return false;

  // The leases of several databases overlap, so their costs may add up to more than the time that has passed.
  const Clock::duration length = burst_.last_at - burst_.first_at;
  const Clock::duration lost = std::min(cost * static_cast<int64_t>(burst_.leases), length);
  return lost >= timings_.burst_loss && length <= kLongestStretch * lost;
}

}  // namespace dqlite::extension
