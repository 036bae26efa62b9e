#include "raft/node/member_status.h"

#include <CppUTest/TestHarness.h>

#include <chrono>

using namespace dqlite;
using namespace dqlite::raft;

TEST_GROUP(LagReports) {
  LagReports lags{10};

  // Returns how often reports were due.
  int tick_times(int count) {
    int due = 0;
    for (int i = 0; i < count; i++) due += lags.tick() ? 1 : 0;
    return due;
  }
};

TEST(LagReports, a_report_expires_after_eight_further_ones_were_due) {
  tick_times(100);
  CHECK_FALSE(lags.report().has_value());
  lags.add_report({.bytes = 7});
  CHECK_EQUAL(8, tick_times(40));
  CHECK_EQUAL(7, lags.report()->bytes);
  lags.tick();
  CHECK_FALSE(lags.report().has_value());
}

TEST(LagReports, a_reply_shows_the_round_trip_for_two_election_timeouts) {
  CHECK(lags.add_reply(2, {.sent_us = 100, .is_ready_to_lead = true}, 350));
  tick_times(20);
  CHECK(lags.reply_of(2)->round_trip == std::chrono::microseconds(250));
  CHECK(lags.reply_of(2)->is_ready_to_lead);
  CHECK_FALSE(lags.reply_of(3).has_value());
  lags.tick();
  CHECK_FALSE(lags.reply_of(2).has_value());
}

TEST(LagReports, a_reply_to_a_report_from_the_future_is_ignored) {
  CHECK_FALSE(lags.add_reply(2, {.sent_us = 351}, 350));
  CHECK_FALSE(lags.reply_of(2).has_value());
}

TEST_GROUP(LeaderChanges) {
  LeaderChanges changes{10};

  void tick_times(int count) {
    for (int i = 0; i < count; i++) changes.tick();
  }
  [[nodiscard]] NodeStatus status() const {
    NodeStatus filled;
    changes.fill(filled);
    return filled;
  }
};

TEST(LeaderChanges, each_term_with_a_leader_counts_once) {
  for (const Term term : {1, 1, 4, 4, 5}) changes.saw_leader(term);
  CHECK_EQUAL(3, status().leader_changes);
}

TEST(LeaderChanges, a_hand_over_is_shown_for_one_election_timeout) {
  CHECK_FALSE(status().is_handing_over);
  changes.handed_over();
  tick_times(9);
  CHECK(status().is_handing_over);
  changes.tick();
  CHECK_FALSE(status().is_handing_over);
}

TEST(LeaderChanges, an_election_within_three_timeouts_of_a_hand_over_is_a_transfer) {
  changes.saw_leader(1);
  changes.saw_hand_over();
  tick_times(29);
  changes.set_leading(true);
  CHECK(status().leads_by_transfer);
  changes.set_leading(false);
  CHECK_FALSE(status().leads_by_transfer);
  changes.tick();
  changes.set_leading(true);
  CHECK_FALSE(status().leads_by_transfer);
}

TEST(LeaderChanges, an_election_after_the_target_has_led_is_no_transfer) {
  changes.saw_leader(1);
  changes.saw_hand_over();
  changes.saw_leader(2);
  changes.set_leading(true);
  CHECK_FALSE(status().leads_by_transfer);
}

TEST_GROUP(CopyMonitor) {
  CopyMonitor copies{10};

  // Returns true if the copy has an obstacle after these ticks.
  bool is_stalled_after(int ticks, uint64_t done_bytes) {
    for (int i = 0; i < ticks; i++) copies.tick({.progress = {true, done_bytes, 39}});
    return !copies.own().obstacle.empty();
  }
};

TEST(CopyMonitor, a_copy_stalls_unless_bytes_arrive_or_it_is_being_installed) {
  CHECK_FALSE(is_stalled_after(600, 6));
  CHECK(is_stalled_after(1, 6));
  CHECK_FALSE(is_stalled_after(600, 7));
  copies.note_activity();
  CHECK_FALSE(is_stalled_after(600, 7));
  CHECK_FALSE(is_stalled_after(2000, 39));
}

TEST(CopyMonitor, a_failed_attempt_keeps_its_size_and_the_end_is_reported_once) {
  CHECK(copies.tick({.progress = {true, 6, 39}}));
  copies.tick({.progress = {true, 0, 0, "disk full"}});
  CHECK_EQUAL(39, copies.own().total_bytes);
  CHECK(copies.tick({}));
  CHECK_FALSE(copies.tick({}));
}

TEST(CopyMonitor, the_report_of_another_member_expires) {
  copies.add_report(2, {true, 6, 39});
  for (int i = 0; i < 100; i++) copies.tick({});
  CHECK(copies.report_of(2).is_copying);
  copies.tick({});
  CHECK_FALSE(copies.report_of(2).is_copying);
}
