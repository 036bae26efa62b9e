// The dates of the erasure, with the times of a real node.
#include "raft/pipeline/erasure_schedule.h"

#include "raft/node.h"
#include "tests/raft/log/check.h"

using namespace dqlite;
using namespace dqlite::raft;
using namespace std::chrono_literals;

TEST_GROUP(ErasureSchedule) {
  const Deadline start = Deadline() + 1000h;
  ErasureSchedule schedule{{.delay = std::chrono::milliseconds(NodeOptions().erasure_delay_ms),
                            .period = std::chrono::milliseconds(NodeOptions().erasure_period_ms)},
                           start};

  void close_at(Clock::duration time, std::optional<Index> last) {
    CHECK_FALSE(schedule.begin_close(start + time - 1ms));
    CHECK(schedule.begin_close(start + time));
    CHECK_FALSE(schedule.begin_close(start + time + 48h));
    schedule.end_close(last);
  }
};

TEST(ErasureSchedule, a_segment_is_closed_a_minute_after_the_start_and_then_daily) {
  close_at(1min, 10);
  close_at(1min + 24h, 20);
  close_at(1min + 48h, 20);
}

TEST(ErasureSchedule, a_skipped_close_is_repeated_after_a_minute_and_erases_nothing) {
  close_at(1min, std::nullopt);
  LONGS_EQUAL(0, schedule.erasable(10, start + 48h));
  close_at(2min, 10);
  LONGS_EQUAL(10, schedule.erasable(10, start + 2min));
}

TEST(ErasureSchedule, only_closed_entries_are_erased_and_an_absent_member_keeps_them_for_less_than_a_day) {
  LONGS_EQUAL(0, schedule.erasable(10, start));
  close_at(1min, 10);
  LONGS_EQUAL(10, schedule.erasable(15, start + 1min));
  LONGS_EQUAL(4, schedule.erasable(4, start + 24h - 1ms));
  LONGS_EQUAL(10, schedule.erasable(4, start + 24h));

  close_at(1min + 24h, 20);
  LONGS_EQUAL(10, schedule.erasable(4, start + 25h));
  LONGS_EQUAL(20, schedule.erasable(4, start + 48h));
}

TEST(ErasureSchedule, entries_that_replace_truncated_ones_are_not_erased_early) {
  close_at(1min, 10);
  close_at(1min + 24h, 7);
  LONGS_EQUAL(7, schedule.erasable(4, start + 25h));
}

TEST(ErasureSchedule, a_compaction_is_repeated_each_minute_until_the_entries_are_gone) {
  close_at(1min, 10);
  CHECK(schedule.begin_compaction(4, 0, start + 1min));
  CHECK_FALSE(schedule.begin_compaction(5, 0, start + 61s));
  CHECK(schedule.begin_compaction(10, 4, start + 62s));
  CHECK_FALSE(schedule.begin_compaction(10, 4, start + 121s));
  CHECK(schedule.begin_compaction(10, 4, start + 122s));
  CHECK_FALSE(schedule.begin_compaction(10, 10, start + 1h));
}
