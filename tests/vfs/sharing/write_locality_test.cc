#include "vfs/sharing/write_locality.h"

#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(WriteLocality) {
  WriteLocality locality{kLockTimings};
  Deadline now;
  uint64_t term = 1;
  uint64_t total = 0;

  // Member 7 and all others commit so many in each second. Returns the seconds until 7 is chosen, or 0.
  int seconds_until_chosen(int own, int others, int most = 300) {
    for (int second = 1; second <= most; second++) {
      now += std::chrono::seconds(1);
      total += static_cast<uint64_t>(others);
      for (int i = 0; i < own; i++) {
        if (locality.committed(7, term, ++total, now) == 7) return second;
      }
    }
    return 0;
  }
};

TEST(WriteLocality, the_member_with_three_quarters_of_the_writes_is_chosen_once_a_minute) {
  LONGS_EQUAL(61, seconds_until_chosen(30, 10));
  LONGS_EQUAL(60, seconds_until_chosen(30, 10));
}

TEST(WriteLocality, a_smaller_share_or_ten_writes_a_second_move_nothing) {
  LONGS_EQUAL(0, seconds_until_chosen(10, 0));
  LONGS_EQUAL(0, seconds_until_chosen(29, 11));
}

TEST(WriteLocality, G51_nothing_moves_within_a_minute_of_a_change_of_leader) {
  LONGS_EQUAL(0, seconds_until_chosen(100, 0, 59));
  term++;
  LONGS_EQUAL(61, seconds_until_chosen(100, 0));
}
