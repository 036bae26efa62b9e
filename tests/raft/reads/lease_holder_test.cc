// What a member reports to its leader, and until when its lease is valid.
#include "raft/reads/lease_holder.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::raft {

using namespace std::chrono_literals;

TEST_GROUP(LeaseHolder) {
  static constexpr uint64_t kBoot = 4;
  Deadline now = Deadline(1h);
  Checks checks;
  LeaseHolder holder{now, checks};

  void setup() override {
    holder.note_leader(1, now);
    holder.follow(1, kBoot);
  }
  LeaseReport ask(Index applied = 0) {
    holder.note_read(now);
    const std::optional<LeaseReport> report = holder.next_report(applied, now);
    CHECK(report && report->holds && report->needs_reply);
    return *report;
  }
  void answer(const LeaseReport& report, LeaseVerdict verdict, Index index = 0) {
    holder.handle({.boot = report.boot, .sequence = report.sequence, .verdict = verdict, .index = index},
                  now);
  }
  void confirm_writes(const LeaseReport& report, Index index = 0) {
    holder.handle({report.boot, report.sequence, LeaseVerdict::kGranted, index, 0, true}, now);
  }
  void take_lease() {
    answer(ask(), LeaseVerdict::kGranted);
    CHECK(has_lease());
  }
  bool has_lease(Index applied = 0) {
    return now < holder.valid_until(applied);
  }
};

TEST(LeaseHolder, an_idle_member_reports_to_a_new_leader_until_that_answers) {
  CHECK_FALSE(holder.next_report(0, now)->holds);
  CHECK_FALSE(holder.next_report(5, now + 99ms).has_value());

  now += 100ms;
  answer(*holder.next_report(5, now), LeaseVerdict::kNoted);
  CHECK_FALSE(holder.next_report(9, now + 1h).has_value());
}

TEST(LeaseHolder, F2_a_lease_counts_from_its_request) {
  const Deadline asked_at = now;
  const LeaseReport report = ask();
  now += 300ms;
  answer(report, LeaseVerdict::kGranted);

  CHECK(holder.valid_until(0) == asked_at + 400ms);
}

TEST(LeaseHolder, F3_each_grant_is_valid_once_its_index_is_applied) {
  const Deadline first_at = now;
  answer(ask(), LeaseVerdict::kGranted, 7);
  now += 100ms;
  answer(ask(), LeaseVerdict::kGranted, 9);

  CHECK_FALSE(has_lease(6));
  CHECK(holder.valid_until(8) == first_at + LeaseHolder::kUsableTime);
  CHECK(holder.has_unapplied_grant());
  CHECK(holder.valid_until(9) == now + LeaseHolder::kUsableTime);
  CHECK_FALSE(holder.has_unapplied_grant());
}

TEST(LeaseHolder, A7_a_lease_confirms_writes_only_if_its_newest_applied_grant_does) {
  const Deadline end = now + LeaseHolder::kUsableTime;
  confirm_writes(ask(), 7);
  now += 100ms;
  answer(ask(), LeaseVerdict::kGranted, 9);

  CHECK_FALSE(has_lease(6));
  CHECK(holder.confirms_until() == Deadline());
  CHECK(has_lease(7));
  CHECK(holder.confirms_until() == end);
  CHECK(has_lease(9));
  CHECK(holder.confirms_until() == Deadline());
}

TEST(LeaseHolder, A7_a_lease_confirms_no_write_of_the_next_term) {
  confirm_writes(ask());
  CHECK(has_lease());
  LONGS_EQUAL(1, holder.term());

  holder.follow(2, kBoot);
  LONGS_EQUAL(2, holder.term());
  CHECK(holder.confirms_until() == Deadline());
}

TEST(LeaseHolder, reordered_and_repeated_grants_change_nothing) {
  const LeaseReport first = ask();
  now += 100ms;
  const LeaseReport second = ask();
  const Deadline end = now + LeaseHolder::kUsableTime;

  now += 50ms;
  for (const LeaseReport& report : {second, first, second}) answer(report, LeaseVerdict::kGranted);
  CHECK(holder.valid_until(0) == end);
}

TEST(LeaseHolder, a_reply_to_an_earlier_start_is_ignored) {
  const LeaseReport report = ask();
  holder.handle({kBoot - 1, report.sequence, LeaseVerdict::kGranted, 0, 9}, now);

  CHECK_FALSE(has_lease());
  LONGS_EQUAL(0, holder.released());
}

TEST(LeaseHolder, a_holder_reports_each_applied_entry_without_asking_again) {
  take_lease();
  CHECK_FALSE(holder.next_report(0, now).has_value());

  const std::optional<LeaseReport> report = holder.next_report(3, now);
  CHECK(report && report->applied == 3 && report->holds && !report->needs_reply);
}

TEST(LeaseHolder, a_member_keeps_its_lease_for_a_minute_after_a_read) {
  const Deadline end = now + 1min;
  take_lease();
  while ((now += LeaseHolder::kReportInterval) < end) {
    CHECK(has_lease());
    answer(holder.next_report(0, now).value(), LeaseVerdict::kGranted);
  }

  CHECK_FALSE(holder.next_report(0, now)->holds);
}

TEST(LeaseHolder, F5_an_idle_member_voids_its_lease_and_uses_no_earlier_grant) {
  take_lease();
  now += LeaseHolder::kReadIdleTime - 1ms;
  answer(*holder.next_report(0, now - 100ms), LeaseVerdict::kGranted);
  const LeaseReport unanswered = *holder.next_report(0, now);
  CHECK(has_lease());

  now += 1ms;
  CHECK_FALSE(holder.next_report(0, now)->holds);
  CHECK_FALSE(has_lease());

  ask();
  answer(unanswered, LeaseVerdict::kGranted);
  CHECK_FALSE(has_lease());
}

TEST(LeaseHolder, F5_a_new_leader_voids_the_lease_and_is_asked_at_once) {
  take_lease();
  holder.handle({.boot = kBoot, .released = 9}, now);
  holder.follow(2, kBoot);

  CHECK_FALSE(has_lease());
  LONGS_EQUAL(0, holder.released());
  take_lease();
}

TEST(LeaseHolder, F5_a_member_that_stops_asks_for_no_other_lease) {
  take_lease();
  holder.stop();
  CHECK_FALSE(has_lease());

  holder.note_read(now);
  CHECK_FALSE(holder.next_report(0, now)->holds);
}

TEST(LeaseHolder, a_refused_holder_returns_its_lease_at_once_and_asks_again) {
  take_lease();
  now += LeaseHolder::kReportInterval;
  answer(ask(), LeaseVerdict::kTooSlow);
  CHECK(holder.is_too_slow());
  CHECK_FALSE(holder.next_report(0, now)->holds);
  CHECK_FALSE(has_lease());

  now += LeaseHolder::kReportInterval;
  take_lease();
  CHECK_FALSE(holder.is_too_slow());
}

TEST(LeaseHolder, a_refused_member_without_a_lease_keeps_reporting_each_entry) {
  answer(ask(), LeaseVerdict::kTooSlow);

  const std::optional<LeaseReport> report = holder.next_report(3, now);
  CHECK(report && report->applied == 3 && report->holds && !report->needs_reply);
  CHECK_FALSE(has_lease(3));
}

TEST(LeaseHolder, F6_the_silence_counts_from_the_start_or_from_the_last_older_leader) {
  now += 200ms;
  LONGS_EQUAL(200000, ask().older_silence_us);

  holder.note_leader(1, now);
  now += 30ms;
  holder.follow(2, kBoot);
  LONGS_EQUAL(30000, ask().older_silence_us);

  holder.note_leader(2, now);
  now += 100ms;
  holder.note_leader(2, now);
  LONGS_EQUAL(130000, ask().older_silence_us);
}

TEST(LeaseHolder, a_member_subscribes_while_it_commits_and_keeps_the_highest_release) {
  answer(*holder.next_report(0, now), LeaseVerdict::kNoted);
  holder.note_commit(now);
  const std::optional<LeaseReport> report = holder.next_report(0, now);
  CHECK(report && report->awaits_releases && !report->holds);
  answer(*report, LeaseVerdict::kNoted);

  for (const Index released : {9, 7}) holder.handle({.boot = kBoot, .released = released}, now);
  LONGS_EQUAL(9, holder.released());
  CHECK_FALSE(holder.next_report(0, now + LeaseHolder::kCommitIdleTime).has_value());
}

}  // namespace dqlite::raft
