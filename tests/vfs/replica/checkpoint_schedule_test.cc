// When a leader proposes a checkpoint, and when a node updates a single file.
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

TEST(CheckpointSchedule, B3_a_single_frame_is_due_after_a_pause_that_doubles_while_commits_recur) {
  schedule.set_file_delay(seconds(30));
  schedule.note_applied(100, start);
  schedule.note_applied(100, start + milliseconds(999));
  CHECK_FALSE(schedule.is_due({1, 4096}, start + milliseconds(999)));

  auto now = start;
  for (const int pause : {1, 5, 5, 8, 16, 30}) {
    CHECK(schedule.next_check(false, now) == now + seconds(pause));
    now += seconds(pause);
    CHECK(schedule.is_due({1, 4096}, now));
    schedule.proposed(now);
    schedule.frames_wait_since(now);
  }
  CHECK(schedule.next_check(false, now) == now + seconds(5));
}

TEST(CheckpointSchedule, by_default_a_pause_is_due_after_a_second_but_at_most_every_five_seconds) {
  auto now = start;
  for (int i = 0; i < 10; i++) {
    CHECK(schedule.next_check(false, now) == now + seconds(1));
    schedule.proposed(now + seconds(1));
    now += seconds(6);
    schedule.frames_wait_since(now);
  }

  schedule.proposed(now);
  CHECK(schedule.next_check(false, now) == now + seconds(5));
}

// Otherwise the checkpointer would check again and again, without a pause.
TEST(CheckpointSchedule, a_checkpoint_is_due_at_the_next_check_even_if_the_frames_are_gone) {
  CHECK(schedule.is_due({0, 0}, schedule.next_check(false, start)));
}

TEST(CheckpointSchedule, nothing_but_many_frames_is_due_within_a_quiet_time_that_a_test_sets) {
  schedule.set_quiet(seconds(120));
  schedule.frames_wait_since(start);
  schedule.note_applied(100, start);
  CHECK_FALSE(schedule.is_due({1, 4096}, start + seconds(119)));
  CHECK(schedule.next_check(false, start) == start + seconds(120));
  CHECK(schedule.is_due({1, 4096}, start + seconds(120)));
}

TEST_GROUP(FileSchedule) {
  CheckpointSchedule schedule;
  CheckpointSchedule::Time now = CheckpointSchedule::Time() + std::chrono::hours(1);
  CheckpointSchedule::Sample lagging;
  uint64_t index = 0;
  std::string updates;  // the names, which are single letters

  void commit(const std::string& name) {
    lagging[name] = ++index;
  }
  // Does what the checkpointer does, and returns the names of the files that it has updated.
  std::string pass(milliseconds time, bool succeeds = true) {
    updates.clear();
    for (const auto end = now + time; now < end; now += milliseconds(250)) {
      while (const auto name = schedule.begin_requested(now)) update(*name, succeeds);
      schedule.note_sample(lagging, now);
      while (const auto name = schedule.begin_paused(now)) update(*name, succeeds);
    }
    return updates;
  }
  void update(const std::string& name, bool succeeds) {
    if (succeeds) lagging.erase(name);
    updates += name;
    schedule.end_update();
  }
  // Commits to "a" every two seconds, and returns the number of updates.
  size_t recur(int commits, bool closes) {
    size_t count = 0;
    for (int i = 0; i < commits; i++) {
      commit("a");
      if (closes) schedule.request("a", FileUpdate::kLastClose, now);
      count += pass(seconds(2)).size();
    }
    return count;
  }
};

TEST(FileSchedule, a_file_is_due_a_second_after_its_own_last_commit) {
  commit("a");
  for (int i = 0; i < 4; i++) {
    commit("b");
    CHECK(pass(milliseconds(250)).empty());
  }
  commit("b");
  CHECK(pass(milliseconds(250)) == "a");
}

TEST(FileSchedule, the_oldest_file_is_first_and_a_failed_one_waits_again) {
  commit("b");
  pass(milliseconds(250));
  commit("a");
  pass(milliseconds(250));
  now += seconds(2);
  CHECK(pass(seconds(1), false) == "ba");
  CHECK(pass(milliseconds(250)) == "ab");
}

TEST(FileSchedule, by_default_each_recurring_commit_is_in_the_file_after_a_second) {
  for (const int gap_s : {0, 1, 4, 20}) {
    for (int i = 0; i < 10; i++) {
      commit("a");
      CHECK(pass(milliseconds(1250)) == "a");
      pass(seconds(gap_s));
    }
  }
}

TEST(FileSchedule, by_default_each_recurring_close_is_due_at_once) {
  for (int i = 0; i < 20; i++) {
    commit("a");
    CHECK(schedule.request("a", FileUpdate::kLastClose, now) == now);
    CHECK(pass(seconds(1)) == "a");
  }
}

TEST(FileSchedule, the_backoff_ends_at_the_file_delay) {
  schedule.set_file_delay(seconds(5));
  for (const int pause_s : {1, 2, 4, 5, 5}) {
    commit("a");
    CHECK(pass(seconds(pause_s)).empty());
    CHECK(pass(milliseconds(250)) == "a");
  }
}

TEST(FileSchedule, recurring_commits_back_off_until_the_database_is_idle) {
  schedule.set_file_delay(seconds(30));
  CHECK_EQUAL(1U, recur(100, false));
  commit("b");
  CHECK(pass(seconds(30)) == "ab");

  commit("a");
  CHECK(pass(milliseconds(1250)) == "a");
}

TEST(FileSchedule, a_checkpoint_of_the_cluster_after_the_pause_counts_for_the_backoff) {
  schedule.set_file_delay(seconds(30));
  commit("a");
  pass(seconds(1));
  lagging.clear();
  pass(seconds(1));
  CHECK_EQUAL(0U, recur(10, false));
}

TEST(FileSchedule, a_close_is_due_at_once_even_after_recurring_commits) {
  schedule.set_file_delay(seconds(30));
  recur(100, false);
  CHECK(schedule.request("a", FileUpdate::kLastClose, now) == now);
}

TEST(FileSchedule, a_few_closes_are_due_within_a_second) {
  schedule.set_file_delay(seconds(30));
  for (int i = 0; i < 5; i++) {
    commit("a");
    const auto due = schedule.request("a", FileUpdate::kLastClose, now);
    CHECK(due == now + milliseconds(i == 0 ? 0 : 750));
    CHECK(schedule.request("a", FileUpdate::kLastClose, now) == due);
    CHECK(schedule.is_pending("a", due));
    CHECK(pass(milliseconds(i == 0 ? 250 : 1000)) == "a");
    CHECK_FALSE(schedule.is_pending("a", due));
  }
}

TEST(FileSchedule, a_connection_for_each_commit_backs_off_too) {
  schedule.set_file_delay(seconds(30));
  recur(30, true);
  CHECK_EQUAL(10U, recur(150, true));

  pass(seconds(30));
  CHECK(schedule.request("a", FileUpdate::kLastClose, now) == now);
}

TEST(FileSchedule, requests_for_the_first_content_share_an_update_but_a_close_needs_its_own) {
  const auto due = schedule.request("a", FileUpdate::kFirstContent, now);
  CHECK(due == now);
  CHECK(schedule.begin_requested(now) == "a");

  now += milliseconds(1);
  const auto shared = schedule.request("a", FileUpdate::kFirstContent, now);
  const auto closed = schedule.request("a", FileUpdate::kLastClose, now);
  CHECK(schedule.is_pending("a", due) && schedule.is_pending("a", shared));

  schedule.end_update();
  CHECK_FALSE(schedule.is_pending("a", due) || schedule.is_pending("a", shared));
  CHECK(schedule.is_pending("a", closed));
}
