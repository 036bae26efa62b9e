#include "vfs/lock/failover_grace.h"

#include <CppUTest/TestHarness.h>

#include <thread>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(FailoverGrace) {
  LockTimings timings;
  FailoverGrace grace{timings};
};

TEST(FailoverGrace, only_a_period_that_still_lasts_is_prolonged) {
  const Clock::duration half = timings.grace_period.load() / 2;
  const Deadline start;
  grace.begin(start);
  grace.prolong(start + half);
  CHECK_TRUE(grace.lasts(start + 2 * half));
  grace.prolong(start + 3 * half);
  CHECK_FALSE(grace.lasts(start + 3 * half));
}

TEST(FailoverGrace, a_wait_ends_at_its_deadline_or_with_the_period) {
  timings.grace_period = std::chrono::hours(24);
  grace.begin(Clock::now());
  grace.wait(Clock::now() + std::chrono::milliseconds(1));
  CHECK_TRUE(grace.lasts(Clock::now()));
  const std::jthread ender([this] { grace.end(); });
  grace.wait(Deadline::max());
  CHECK_FALSE(grace.lasts(Clock::now()));
}
