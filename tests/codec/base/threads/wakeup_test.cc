#include "codec/base/threads/wakeup.h"

#include <CppUTest/TestHarness.h>

#include <thread>

using dqlite::Clock;
using dqlite::base::Wakeup;

TEST_GROUP(Wakeup){};

TEST(Wakeup, wakes_before_a_wait_end_one_wait) {
  Wakeup wakeup;
  wakeup.wake();
  wakeup.wake();
  CHECK_TRUE(wakeup.wait_until(Clock::now()));
  const auto deadline = Clock::now() + std::chrono::milliseconds(2);
  CHECK_FALSE(wakeup.wait_until(deadline));
  CHECK_TRUE(Clock::now() >= deadline);
}

TEST(Wakeup, none_is_lost_between_two_threads) {
  constexpr int kRounds = 2000;
  Wakeup there;
  Wakeup back;
  int answered = 0;
  std::thread other([&] {
    while (answered < kRounds && there.wait_until(Clock::time_point::max())) {
      answered++;
      Wakeup::Delivery later;
      back.wake(later);
    }
  });
  int in_step = 0;
  for (int round = 1; round <= kRounds; round++) {
    there.wake();
    if (back.wait_until(Clock::time_point::max()) && answered == round) in_step++;
  }
  other.join();
  CHECK_EQUAL(kRounds, in_step);
}
