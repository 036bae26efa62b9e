// Finds on a leader the bursts of one follower: its commits without a pause, as long as they are three quarters of all commits.
//
// The length of a burst is its number of leases, because the transactions of one lease share its round trips. Machines that share
// a load have short bursts all the time, by chance. So a burst must also be much longer than the follower's recent ones.
//
// Pure: the caller passes the time. One thread at a time.
#pragma once

#include <cstdint>

#include "codec/base/clock.h"
#include "vfs/lock/lock_timings.h"
#include "vfs/sharing/lease_server.h"

namespace dqlite::extension {

class BurstMeter {
 public:
  // With fewer, one request of a web application could move leadership.
  static constexpr uint64_t kFewestLeases = 10;
  // A burst must be this many times as long as the longest recent one. With less, chance would move leadership several times an hour.
  static constexpr uint64_t kRatioToRecent = 3;
  // Such a burst is long enough in any case. Without this limit, leadership would never follow a job that repeats.
  static constexpr uint64_t kSufficientLeases = 100;
  // A burst may last this many times as long as its round trips. With more, leadership could go to a throttled follower, which may get
  // no mark of slowness because it commits only while it runs.
  static constexpr int kLongestStretch = 5;

  explicit BurstMeter(const vfs::LockTimings& timings) : timings_(timings) {}

  // In both methods, `cost` is the time that the follower loses with each lease.
  void count(const vfs::FollowerCommit& commit, Clock::duration cost, Deadline now);
  // True if the burst of the last commit is long enough, and has lost `burst_loss` and enough of its time to round trips.
  [[nodiscard]] bool justifies_transfer(Clock::duration cost) const;

 private:
  struct Burst {
    uint64_t commits = 0;
    uint64_t leases = 0;
    uint64_t total_before = 0;
    Deadline first_at{};
    Deadline last_at{};
  };

  [[nodiscard]] bool continues_burst(const vfs::FollowerCommit& commit, Clock::duration cost,
                                     Deadline now) const;
  void advance_period(Deadline now);

  const vfs::LockTimings& timings_;
  Burst burst_;

  // The leases of the longest bursts that have ended in this period and in the previous one. A period lasts `burst_memory`.
  uint64_t longest_ = 0;
  uint64_t longest_before_ = 0;
  Deadline period_ends_at_{};
};

}  // namespace dqlite::extension
