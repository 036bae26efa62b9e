#include "raft/loop/loop_ownership.h"

#include <thread>

#include "codec/base/clock.h"
#include "tests/raft/node/test_node.h"

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(LoopOwnership) {
  LoopOwnership ownership{std::chrono::milliseconds(1)};

  void setup() override {
    ownership.begin();
  }
};

TEST(LoopOwnership, what_lies_for_a_moment_is_still_the_holders) {
  LoopOwnership slow{std::chrono::hours(1)};
  slow.begin();
  std::thread other([&] { CHECK_FALSE(slow.take_over()); });
  for (int i = 0; i < 1000; i++) {
    const Deadline since = slow.release();
    CHECK(slow.reclaim(since));
  }
  slow.end();
  other.join();
}

TEST(LoopOwnership, what_lies_for_long_is_taken_over) {
  std::atomic<bool> taken{false};
  std::thread other([&] {
    CHECK(ownership.take_over());
    taken = true;
    taken.notify_all();
  });
  const Deadline since = ownership.release();
  taken.wait(false);
  CHECK_FALSE(ownership.reclaim(since));
  other.join();
}

TEST(LoopOwnership, it_has_ended_before_it_begins_and_when_somebody_says_so) {
  LoopOwnership fresh{std::chrono::milliseconds(1)};
  CHECK(fresh.wait_ended(Clock::now()));
  CHECK_FALSE(fresh.take_over());
  CHECK_FALSE(ownership.wait_ended(Clock::now()));
  ownership.end();
  CHECK(ownership.wait_ended(Clock::now()));
  CHECK_FALSE(ownership.take_over());
}

// Two threads take the ownership from each other. Nobody else may touch what it guards meanwhile.
TEST(LoopOwnership, only_one_holds_it_however_often_it_changes_hands) {
  constexpr int kRounds = 3000;
  constexpr int kLong = 300;
  int rounds = 0;  // only its owner changes it
  std::atomic<int> changes{0};
  const auto take_over = [&] {
    if (!ownership.take_over()) return false;
    changes++;
    changes.notify_all();
    return true;
  };
  const auto hold = [&] {
    while (++rounds < kRounds) {
      const bool is_long = rounds % kLong == 0;
      const int before = changes;
      const Deadline since = ownership.release();
      if (is_long) changes.wait(before);
      if (!ownership.reclaim(since) && !take_over()) return;
    }
    ownership.end();
  };
  std::thread other([&] {
    if (take_over()) hold();
  });
  hold();
  other.join();
  LONGS_EQUAL(kRounds, rounds);
  CHECK(changes >= kRounds / kLong - 1);
}
