// When a leader refuses a member, when it calls it slow, and which delay it shows.
#include "raft/reads/delay_meter.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::raft {

using namespace std::chrono_literals;

TEST_GROUP(DelayMeter) {
  Deadline now = Deadline(1h);
  DelayMeter meter;
  Index entry = 0;
  Clock::duration common_delay{};

  // Appends and commits an entry, and lets `delay` pass without the member's report.
  void commit(Clock::duration of_majority, Clock::duration delay) {
    meter.begin(++entry, now);
    meter.advance(entry, entry - 1, now += of_majority);
    now += delay;
  }
  void apply(Clock::duration of_majority, Clock::duration delay, int count = 1) {
    for (int i = 0; i < count; i++) {
      commit(of_majority, delay);
      meter.advance(entry, entry, now);
    }
  }
  void end_period() {
    now = std::chrono::floor<std::chrono::seconds>(now) + DelayMeter::kPeriod;
    meter.judge(common_delay, now);
  }
  void run_periods(int periods, Clock::duration of_majority, Clock::duration delay, int count = 2) {
    for (int i = 0; i < periods; i++) {
      apply(of_majority, delay, count);
      end_period();
    }
  }
};

TEST(DelayMeter, a_member_is_refused_from_its_third_late_period) {
  CHECK_FALSE(meter.delay().has_value());
  run_periods(2, 1ms, 20ms);
  CHECK_FALSE(meter.is_refused());

  apply(1ms, 10ms);
  run_periods(1, 1ms, 30ms, 1);
  CHECK(meter.is_refused());
  CHECK(meter.delay() == 20ms);
}

TEST(DelayMeter, two_entries_show_that_a_member_is_punctual_until_they_are_forgotten) {
  apply(1ms, 1ms);
  CHECK_FALSE(meter.is_punctual().has_value());
  apply(1ms, 1ms);
  CHECK(meter.is_punctual() == true);
  end_period();
  CHECK(meter.is_punctual() == true);

  now += DelayMeter::kMemory;
  end_period();
  CHECK_FALSE(meter.is_punctual().has_value());
}

TEST(DelayMeter, a_member_is_not_punctual_from_a_late_entry_until_its_mark_is_gone) {
  apply(1ms, 20ms);
  CHECK(meter.is_punctual() == false);

  run_periods(1, 1ms, 20ms);
  apply(1ms, 1ms, 100);
  CHECK(meter.is_punctual() == false);
  end_period();
  CHECK(meter.is_punctual() == true);
}

TEST(DelayMeter, a_member_is_not_punctual_after_a_stall_among_many_quick_entries) {
  apply(1ms, 0ms, 100);
  apply(1ms, 250ms);
  CHECK(meter.is_punctual() == false);
}

TEST(DelayMeter, the_limit_is_twice_the_majority_and_the_margin) {
  run_periods(10, 10ms, 26ms, 5);
  CHECK_FALSE(meter.is_refused());
  CHECK(meter.delay() == 26ms);

  run_periods(3, 10ms, 27ms, 5);
  CHECK(meter.is_refused());
}

TEST(DelayMeter, a_refused_member_is_slow_beside_a_steady_majority) {
  common_delay = 1ms;
  run_periods(3, 2ms, 20ms, 10);
  CHECK(meter.is_slow());

  run_periods(3, 2ms, 1ms, 10);
  CHECK_FALSE(meter.is_slow());
}

TEST(DelayMeter, the_jitter_of_a_busy_machine_explains_a_refusal) {
  const auto run_busy_periods = [this](Clock::duration delay) {
    for (int period = 0; period < 10; period++) {
      for (const auto of_majority : {5ms, 30ms, 10ms, 35ms}) apply(of_majority, delay);
      end_period();
    }
  };
  run_busy_periods(80ms);
  CHECK(meter.is_refused() && !meter.is_slow());

  run_busy_periods(190ms);
  CHECK(meter.is_slow());
  run_busy_periods(80ms);
  CHECK(meter.is_slow());
}

TEST(DelayMeter, a_delay_that_all_followers_have_explains_a_refusal) {
  common_delay = 40ms;
  run_periods(10, 2ms, 45ms);

  CHECK(meter.is_refused() && !meter.is_slow());
}

TEST(DelayMeter, one_large_transaction_does_not_hide_a_slow_member) {
  apply(2s, 20ms);
  run_periods(4, 1ms, 20ms);

  CHECK(meter.is_slow());
}

TEST(DelayMeter, a_rare_writer_needs_two_entries_for_each_mark) {
  run_periods(5, 1ms, 100ms, 1);
  CHECK_FALSE(meter.is_refused());

  run_periods(1, 1ms, 100ms, 1);
  CHECK(meter.is_refused());
}

TEST(DelayMeter, a_cluster_that_is_slow_as_a_whole_refuses_nobody) {
  run_periods(10, 150ms, 300ms);

  CHECK_FALSE(meter.is_refused());
}

TEST(DelayMeter, a_punctual_period_makes_up_for_a_late_one) {
  for (int i = 0; i < 10; i++) {
    run_periods(2, 1ms, 100ms);
    CHECK_FALSE(meter.is_refused());
    run_periods(2, 1ms, 1ms);
  }
}

TEST(DelayMeter, a_slow_member_recovers_after_five_punctual_periods_at_most) {
  run_periods(60, 1ms, 20ms);
  run_periods(4, 1ms, 1ms);
  CHECK(meter.is_refused());
  CHECK(meter.delay() == 20ms);

  run_periods(1, 1ms, 1ms);
  CHECK_FALSE(meter.is_refused());
  CHECK(meter.delay() == 1ms);
}

TEST(DelayMeter, periods_without_entries_change_nothing_until_all_is_forgotten) {
  run_periods(3, 1ms, 20ms);
  for (int i = 1; i < DelayMeter::kMemory / DelayMeter::kPeriod; i++) end_period();
  CHECK(meter.is_refused());

  end_period();
  CHECK_FALSE(meter.is_refused());
  CHECK_FALSE(meter.delay().has_value());
  run_periods(2, 1ms, 20ms);
  CHECK_FALSE(meter.is_refused());
}

TEST(DelayMeter, many_quick_entries_do_not_excuse_the_pauses_between_them) {
  for (int period = 0; period < 3; period++) {
    for (int pause = 0; pause < 9; pause++) {
      apply(200us, 100us, 60);
      apply(200us, 80ms);
    }
    end_period();
  }

  CHECK(meter.is_refused());
}

TEST(DelayMeter, a_member_that_stalls_every_few_seconds_is_refused_and_stays_so) {
  for (int stall = 1; stall <= 10; stall++) {
    apply(1ms, 300ms);
    run_periods(4, 1ms, 1ms, 200);
    CHECK_EQUAL(stall >= 3, meter.is_refused());
  }
  CHECK(meter.delay() == 300ms);

  run_periods(6, 1ms, 1ms);
  CHECK_FALSE(meter.is_refused());
}

TEST(DelayMeter, rare_stalls_do_not_add_up) {
  for (int stall = 0; stall < 10; stall++) {
    apply(1ms, 300ms);
    run_periods(6, 1ms, 1ms);
    CHECK_FALSE(meter.is_refused());
  }
}

TEST(DelayMeter, a_silent_member_is_charged_one_lease_time) {
  commit(1ms, 0ms);
  for (int period = 0; period < 10; period++) {
    end_period();
    meter.advance(entry, entry - 1, now);
  }

  CHECK(meter.delay() == codec::kReadLeaseTime);
  CHECK_FALSE(meter.is_refused());
}

TEST(DelayMeter, an_entry_that_is_not_committed_delays_nobody) {
  meter.begin(1, now);
  meter.advance(0, 0, now += 10s);
  meter.cut_short(now);
  run_periods(1, 1ms, 1ms);

  CHECK(meter.delay() == 1ms);
}

TEST(DelayMeter, a_report_before_the_commit_is_no_delay) {
  meter.begin(1, now);
  meter.advance(0, 1, now += 50ms);
  run_periods(1, 1ms, 0ms, 1);

  CHECK(meter.delay() == 0ms);
}

TEST(DelayMeter, later_entries_do_not_replace_the_one_that_is_followed) {
  commit(1ms, 30ms);
  meter.begin(entry + 1, now);
  meter.advance(entry + 1, entry, now += 10ms);
  run_periods(1, 1ms, 40ms, 1);

  CHECK(meter.delay() == 40ms);
}

TEST(DelayMeter, an_entry_that_is_cut_short_counts_only_if_it_is_late) {
  for (const auto delay : {100ms, 100ms, 100ms, 1ms, 1ms, 1ms}) {
    for (int i = 0; i < DelayMeter::kFewestEntries; i++) {
      commit(1ms, delay);
      meter.cut_short(now);
    }
    end_period();
  }

  CHECK(meter.is_refused());
}

}  // namespace dqlite::raft
