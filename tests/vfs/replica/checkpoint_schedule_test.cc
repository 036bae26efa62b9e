// A leader proposes a checkpoint depending on the time, and on the frames that wait.
#include "vfs/replica/checkpoint_schedule.h"

#include "tests/lib/memory_limit.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite::vfs;
using std::chrono::milliseconds;
using std::chrono::seconds;

TEST_GROUP(CheckpointSchedule) {
  CheckpointSchedule schedule;
  const CheckpointSchedule::Time start = CheckpointSchedule::Time() + std::chrono::hours(1);

  void setup() override {
    schedule.frames_wait_since(start);
  }
};

TEST(CheckpointSchedule, B3_a_thousand_frames_are_due_but_not_more_than_once_a_second) {
  CHECK_FALSE(schedule.is_due({999, 4 << 20}, start));
  CHECK(schedule.is_due({1000, 4 << 20}, start));
  schedule.proposed(start);
  CHECK_FALSE(schedule.is_due({1000000, 63 << 20}, start + milliseconds(999)));
  CHECK(schedule.next_check(true, start) == start + seconds(1));
  CHECK(schedule.is_due({1000, 4 << 20}, start + seconds(1)));
}

TEST(CheckpointSchedule, B3_many_bytes_are_due_at_once) {
  schedule.proposed(start);
  CHECK(schedule.is_due({1, 64 << 20}, start));
  CHECK_FALSE(schedule.is_due({1, (64 << 20) - 1}, start));
}

TEST(CheckpointSchedule, fewer_bytes_are_due_under_a_memory_limit) {
  const MemoryLimit limit(128 << 20);
  schedule.proposed(start);
  CHECK(schedule.is_due({1, 8 << 20}, start));
  CHECK_FALSE(schedule.is_due({1, (8 << 20) - 1}, start));
}

TEST(CheckpointSchedule, B3_on_a_disk_that_is_nearly_full_a_thousand_frames_are_due_at_once) {
  schedule.proposed(start);
  schedule.set_free_bytes((256 << 20) - 1);
  CHECK(schedule.is_due({1000, 4 << 20}, start));
  CHECK_FALSE(schedule.is_due({999, 4 << 20}, start));
  CHECK(schedule.next_check(true, start) == start);
  schedule.set_free_bytes(256 << 20);
  CHECK_FALSE(schedule.is_due({1000, 4 << 20}, start));
}

TEST(CheckpointSchedule, B3_with_a_commit_now_and_then_a_few_frames_are_due_after_half_a_minute) {
  for (int i = 0; i < 30; i++) {
    const auto now = start + seconds(i);
    schedule.note_applied(100 + static_cast<uint64_t>(i), now);
    CHECK_FALSE(schedule.is_due({1, 4096}, now));
    CHECK(schedule.next_check(false, now) == now + seconds(1));
  }
  schedule.note_applied(200, start + seconds(30));
  CHECK(schedule.is_due({1, 4096}, start + seconds(30)));
}

TEST(CheckpointSchedule,
     B3_after_a_second_without_a_commit_a_single_frame_is_due_at_most_every_five_seconds) {
  schedule.note_applied(100, start);
  schedule.note_applied(100, start + milliseconds(999));
  CHECK_FALSE(schedule.is_due({1, 4096}, start + milliseconds(999)));
  CHECK(schedule.next_check(false, start) == start + seconds(1));
  CHECK(schedule.is_due({1, 4096}, start + seconds(1)));
  CHECK_FALSE(schedule.is_due({0, 0}, start + seconds(60)));
  schedule.proposed(start + seconds(1));
  schedule.frames_wait_since(start + seconds(2));
  CHECK_FALSE(schedule.is_due({1, 4096}, start + milliseconds(5999)));
  CHECK(schedule.next_check(false, start + seconds(3)) == start + seconds(6));
  CHECK(schedule.is_due({1, 4096}, start + seconds(6)));
}

TEST(CheckpointSchedule, nothing_but_many_frames_is_due_within_a_quiet_time_that_a_test_sets) {
  schedule.set_quiet(seconds(120));
  schedule.frames_wait_since(start);
  schedule.note_applied(100, start);
  CHECK_FALSE(schedule.is_due({1, 4096}, start + seconds(119)));
  CHECK(schedule.next_check(false, start) == start + seconds(120));
  CHECK(schedule.is_due({1, 4096}, start + seconds(120)));
}
