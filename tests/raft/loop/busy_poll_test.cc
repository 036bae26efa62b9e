#include "raft/loop/busy_poll.h"

#include <CppUTest/TestHarness.h>

#include "codec/base/clock.h"

using dqlite::Clock;
using namespace dqlite::raft;
using std::chrono::microseconds;
using std::chrono::milliseconds;

TEST_GROUP(BusyPoll) {
  BusyPoll poll;
  Clock::time_point now{std::chrono::hours(1)};

  void waits(int count, Clock::duration each) {
    for (int i = 0; i < count; i++) poll.ended(each);
  }
  [[nodiscard]] bool polls() const {
    return poll.timeout(now) > Clock::duration::zero();
  }
};

TEST(BusyPoll, who_is_woken_soon_again_and_again_polls) {
  CHECK_FALSE(polls());
  waits(BusyPoll::kShortWaitsInARow - 1, microseconds(50));
  CHECK_FALSE(polls());
  waits(1, microseconds(50));
  CHECK(polls());
  CHECK(poll.timeout(now) == BusyPoll::kShortWait);
}

TEST(BusyPoll, one_long_wait_is_forgiven_and_after_two_the_next_ones_are_slept_through) {
  waits(100, microseconds(50));
  waits(1, milliseconds(1));
  CHECK(polls());
  waits(1, milliseconds(1));
  CHECK_FALSE(polls());
  waits(BusyPoll::kShortWaitsInARow, microseconds(50));
  CHECK(polls());
}

// A leader with one COMMIT in each millisecond waits long every third time, so polling never pays.
TEST(BusyPoll, who_has_pauses_sleeps) {
  for (int commit = 0; commit < 100; commit++) {
    waits(2, microseconds(100));
    waits(1, milliseconds(1));
    CHECK_FALSE(polls());
  }
}

TEST(BusyPoll, who_is_kept_away_from_its_processor_sleeps_for_a_hundred_times_as_long) {
  waits(BusyPoll::kShortWaitsInARow, microseconds(50));
  poll.polled(now, now + microseconds(500));  // the applier had the processor
  CHECK(polls());
  poll.polled(now, now + milliseconds(50));
  now += milliseconds(5049);
  CHECK_FALSE(polls());
  now += milliseconds(1);
  CHECK(polls());
  // The process was stopped for an hour.
  poll.polled(now, now + std::chrono::hours(1));
  now += std::chrono::hours(1) + BusyPoll::kLongestSleep;
  CHECK(polls());
}
