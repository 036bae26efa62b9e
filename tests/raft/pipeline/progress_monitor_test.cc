#include "raft/pipeline/progress_monitor.h"

#include <CppUTest/TestHarness.h>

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
