#include "raft/pipeline/progress_monitor.h"

#include <CppUTest/TestHarness.h>

#include <utility>

using dqlite::raft::Fitness;
using dqlite::raft::FitnessMonitor;
using dqlite::raft::Index;
using dqlite::raft::ProgressMonitor;

TEST_GROUP(ProgressMonitor) {
  ProgressMonitor monitor;

  void tick_times(int count, const ProgressMonitor::Sample& sample) {
    for (int i = 0; i < count; i++) monitor.tick(sample);
  }
};

TEST(ProgressMonitor, a_busy_member_is_behind_by_its_delay_and_not_by_the_time_of_the_load) {
  for (Index index = 4; index < 100; index++)
    monitor.tick({.known = index,
                  .applicable = index,
                  .applied = index - 3,
                  .is_writing = true,
                  .written_token = index});
  CHECK_EQUAL(2, monitor.behind_ticks());
  CHECK_EQUAL(0, monitor.log_stall_ticks());
  CHECK_EQUAL(0, monitor.apply_stall_ticks());
}

TEST(ProgressMonitor, a_member_that_catches_up_is_behind_until_it_has_the_recent_entries) {
  for (Index index = 1; index <= 5000; index++) monitor.tick({.known = index});
  monitor.tick({.known = 5000, .applied = 1000});
  CHECK_EQUAL(4000, monitor.behind_ticks());
  monitor.tick({.known = 5000, .applied = 5000});
  CHECK_EQUAL(0, monitor.behind_ticks());
}

TEST(ProgressMonitor, entries_that_were_truncated_are_not_waited_for) {
  tick_times(10, {.known = 9, .applied = 5});
  monitor.tick({.known = 7, .applied = 5});
  CHECK_EQUAL(10, monitor.behind_ticks());
  monitor.tick({.known = 7, .applied = 7});
  CHECK_EQUAL(0, monitor.behind_ticks());
}

TEST(ProgressMonitor, a_thread_stalls_only_while_it_has_work) {
  tick_times(10, {.known = 5, .applicable = 5, .applied = 5, .written_token = 3});
  tick_times(4, {.known = 6, .applicable = 5, .applied = 5, .is_writing = true, .written_token = 3});
  CHECK_EQUAL(4, monitor.log_stall_ticks());
  CHECK_EQUAL(0, monitor.apply_stall_ticks());
  tick_times(7, {.known = 6, .applicable = 6, .applied = 5, .written_token = 4});
  CHECK_EQUAL(0, monitor.log_stall_ticks());
  CHECK_EQUAL(7, monitor.apply_stall_ticks());
}

TEST_GROUP(FitnessMonitor) {
  static constexpr int kTimeout = 10;
  FitnessMonitor monitor{kTimeout};

  void tick_times(int count, const FitnessMonitor::Sample& sample) {
    for (int i = 0; i < count; i++) monitor.tick(sample);
  }
  // Returns the number of ticks until a leader tries to hand over, or 0 if it does not.
  int ticks_to_hand_over(const FitnessMonitor::Sample& sample) {
    for (int ticks = 1; ticks <= 100 * kTimeout; ticks++) {
      monitor.tick(sample);
      if (monitor.begin_hand_over()) return ticks;
    }
    return 0;
  }
};

TEST(FitnessMonitor, each_cause_makes_a_leader_hand_over_after_its_own_delay) {
  const std::pair<FitnessMonitor::Sample, int> rows[] = {
      {{}, 0},
      {{.fitness = Fitness::kWaiting}, 0},
      {{.fitness = Fitness::kUnfit}, 2 * kTimeout + 1},
      {{.apply_stall_ticks = 100}, 0},
      {{.apply_stall_ticks = 101}, 2 * kTimeout + 1},
      {{.is_disk_full = true}, 2 * kTimeout + 1},
      {{.is_long_short_of_space = true}, 1},
      {{.is_corrupt = true}, 1},
      {{.is_corrupt = true, .has_other_voters = false}, 0},
  };
  for (const auto& [sample, ticks] : rows) {
    monitor.tick({});
    CHECK_EQUAL(ticks, ticks_to_hand_over(sample));
    CHECK_EQUAL(ticks == 0, monitor.may_campaign());
  }
}

TEST(FitnessMonitor, a_hand_over_is_retried_rarely_unless_it_was_refused) {
  CHECK_EQUAL(1, ticks_to_hand_over({.is_corrupt = true}));
  CHECK_EQUAL(60 * kTimeout, ticks_to_hand_over({.is_corrupt = true}));
  monitor.hand_over_refused();
  CHECK_EQUAL(kTimeout + 1, ticks_to_hand_over({.is_corrupt = true}));
}

TEST(FitnessMonitor, a_corrupt_member_campaigns_if_nobody_has_led_for_long) {
  tick_times(20 * kTimeout, {.is_corrupt = true, .hears_leader = false});
  CHECK_FALSE(monitor.may_campaign());
  monitor.tick({.is_corrupt = true, .hears_leader = false});
  CHECK(monitor.may_campaign());
  monitor.tick({.is_corrupt = true});
  CHECK_FALSE(monitor.may_campaign());
}

TEST(FitnessMonitor, a_waiting_member_is_blocked_at_once_and_reported_later) {
  tick_times(6 * kTimeout, {.fitness = Fitness::kWaiting});
  CHECK(monitor.is_blocked() && !monitor.is_long_blocked());
  monitor.tick({.fitness = Fitness::kWaiting});
  CHECK(monitor.is_long_blocked());
  monitor.tick({});
  CHECK_FALSE(monitor.is_blocked());
}
