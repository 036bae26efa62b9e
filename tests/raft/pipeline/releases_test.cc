// COMMITs wait on their own threads until the loop releases their entries.
#include "raft/pipeline/releases.h"

#include <CppUTest/TestHarness.h>

#include <future>
#include <vector>

namespace dqlite::raft {

TEST_GROUP(Releases) {
  Releases releases;

  // Returns the released index at the end of the wait.
  std::future<Index> begin_wait(Index index) {
    return std::async(std::launch::async, [this, index] {
      releases.wait(index, Clock::now() + std::chrono::hours(1));
      return releases.released();
    });
  }
};

TEST(Releases, an_announcement_wakes_the_loop_only_without_a_subscription) {
  CHECK_FALSE(releases.take_announcement());
  CHECK(releases.announce());
  CHECK(releases.take_announcement());
  CHECK_FALSE(releases.take_announcement());

  releases.set_subscribed(true);
  CHECK_FALSE(releases.announce());
  CHECK(releases.take_announcement());
}

TEST(Releases, a_released_entry_stays_released) {
  releases.release(9);
  releases.release(4);

  LONGS_EQUAL(9, begin_wait(9).get());
}

TEST(Releases, each_waiter_returns_with_its_own_entry) {
  std::vector<std::future<Index>> waiters;
  for (Index index = 1; index <= 8; index++) waiters.push_back(begin_wait(index));

  for (Index index = 1; index <= 8; index++) {
    releases.release(index);
    LONGS_EQUAL(index, waiters[index - 1].get());
  }
}

TEST(Releases, a_waiter_that_times_out_leaves_the_others_waiting) {
  std::future<Index> other = begin_wait(7);
  releases.wait(5, Clock::now() + std::chrono::milliseconds(5));
  LONGS_EQUAL(0, releases.released());

  releases.release(7);
  LONGS_EQUAL(7, other.get());
}

}  // namespace dqlite::raft
