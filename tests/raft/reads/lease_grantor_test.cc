// Who gets a lease from a leader, and which COMMITs may return. Member 1 leads the voters 1 to 3, the standby 4 and the spare 5.
#include "raft/reads/lease_grantor.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::raft {

using namespace std::chrono_literals;

TEST_GROUP(LeaseGrantor) {
  static Configuration five_members() {
    using enum MemberRole;
    Configuration result;
    for (const MemberRole role : {kVoter, kVoter, kVoter, kStandby, kSpare}) {
      const NodeId id = result.members.size() + 1;
      result.members.push_back({id, 1000 + id, "host:" + std::to_string(id), role, false});
    }
    return result;
  }

  Configuration members = five_members();
  Deadline now = Deadline(1h);
  Checks checks;
  LeaseGrantor grantor{1, members, now, checks};
  uint64_t sequence = 0;

  // For `run_for`.
  Index last = 0;
  Index applied_by_holder = 0;
  bool is_asking = true;
  std::optional<LeaseVerdict> verdict;

  std::optional<LeaseVerdict> report(NodeId from, LeaseReport sent, bool may_hold = true) {
    if (sent.boot == 0) sent.boot = 1;
    if (sent.sequence == 0) sent.sequence = ++sequence;
    return grantor.handle(from, sent, may_hold, now);
  }
  std::optional<LeaseVerdict> ask(NodeId from, Index applied = 0) {
    return report(from, {.applied = applied, .holds = true, .needs_reply = true});
  }
  void pass(Clock::duration duration) {
    now += duration;
    grantor.expire(now);
  }
  void tick_for(Clock::duration duration, Index applied) {
    for (const Deadline end = now + duration; now < end;) {
      pass(50ms);
      grantor.tick(members, applied, now);
    }
  }
  // Lets time pass with the leader's iterations and ticks, while the holder 2 asks as often as a real one.
  void run_for(Clock::duration duration) {
    for (const Deadline end = now + duration; now < end;) {
      pass(10ms);
      if (is_asking && now.time_since_epoch() % 100ms == 0ms) verdict = ask(2, applied_by_holder);
      if (now.time_since_epoch() % 50ms == 0ms) grantor.tick(members, last, now);
      grantor.measure(last, last, now);
    }
  }
  // Commits two entries in each second, which the holder 2 reports after `delay`.
  void commit_for(int seconds, Clock::duration delay) {
    for (int i = 0; i < 2 * seconds; i++) {
      run_for(100ms);
      last++;
      grantor.measure(last, last - 1, now);
      grantor.measure(last, last, now);
      run_for(delay);
      report(2, {.applied = applied_by_holder = last, .holds = true});
      grantor.measure(last, last, now);
      run_for(400ms - delay);
    }
  }
};

TEST(LeaseGrantor, F4_a_commit_waits_for_the_slowest_other_holder) {
  CHECK(ask(1, 2) == LeaseVerdict::kGranted && ask(2, 5) == LeaseVerdict::kGranted &&
        ask(4, 7) == LeaseVerdict::kGranted);
  report(3, {.applied = 1});

  LONGS_EQUAL(5, grantor.released_for(3, 9));
  LONGS_EQUAL(7, grantor.released_for(2, 9));
  LONGS_EQUAL(4, grantor.released_for(3, 4));
}

TEST(LeaseGrantor, only_a_request_renews_a_lease) {
  ask(2);
  pass(codec::kReadLeaseTime - 1ms);
  CHECK_FALSE(report(2, {.applied = 3, .holds = true}).has_value());
  LONGS_EQUAL(3, grantor.released_for(1, 9));

  pass(1ms);
  CHECK(grantor.holders().empty());
  LONGS_EQUAL(9, grantor.released_for(1, 9));
}

TEST(LeaseGrantor, a_refusal_leaves_the_earlier_lease_until_it_is_returned) {
  ask(2);
  CHECK(report(2, {.holds = true, .needs_reply = true}, false) == LeaseVerdict::kRefused);
  CHECK(grantor.holders() == std::vector<NodeId>{2});

  CHECK(report(2, {.needs_reply = true}) == LeaseVerdict::kNoted);
  CHECK(grantor.holders().empty());
}

TEST(LeaseGrantor, a_holder_stays_one_if_it_is_refused_after_the_clock_has_gone_back) {
  tick_for(1s, 9);
  CHECK(ask(2, 9) == LeaseVerdict::kGranted);
  now -= 1min;
  CHECK(ask(2, 0) == LeaseVerdict::kRefused);

  pass(1s);
  CHECK(grantor.holders() == std::vector<NodeId>{2});
}

TEST(LeaseGrantor, reordered_and_repeated_reports_are_ignored) {
  const LeaseReport request{.sequence = 8, .applied = 5, .holds = true, .needs_reply = true};
  CHECK(report(2, request) == LeaseVerdict::kGranted);

  CHECK_FALSE(report(2, request).has_value());
  CHECK_FALSE(report(2, {.sequence = 7, .applied = 4, .needs_reply = true}).has_value());
  LONGS_EQUAL(5, grantor.released_for(1, 9));
}

TEST(LeaseGrantor, a_new_start_ends_the_lease_and_the_reports_of_the_previous_one) {
  report(2, {.sequence = 8, .holds = true, .awaits_releases = true, .needs_reply = true});
  CHECK(report(2, {.boot = 2, .sequence = 1, .needs_reply = true}) == LeaseVerdict::kNoted);

  CHECK_FALSE(report(2, {.sequence = 9, .holds = true, .needs_reply = true}).has_value());
  CHECK(grantor.holders().empty() && !grantor.has_subscribers());
}

TEST(LeaseGrantor, a_member_that_lags_gets_no_lease_until_it_has_caught_up) {
  tick_for(LeaseGrantor::kLongestLag, 9);
  CHECK(ask(2, 8) == LeaseVerdict::kGranted);
  report(2, {});

  tick_for(50ms, 9);
  CHECK(ask(2, 8) == LeaseVerdict::kRefused);
  CHECK(ask(1, 8) == LeaseVerdict::kGranted);
  CHECK(ask(2, 9) == LeaseVerdict::kGranted);
}

TEST(LeaseGrantor, a_pause_of_the_leader_is_no_lag_of_a_holder) {
  ask(2, 8);
  tick_for(50ms, 9);
  pass(300ms);
  tick_for(100ms, 9);

  CHECK(ask(2, 9) == LeaseVerdict::kGranted);
}

TEST(LeaseGrantor, F11_a_slow_member_is_refused_and_named_until_it_has_recovered) {
  commit_for(5, 50ms);
  CHECK(verdict == LeaseVerdict::kTooSlow);
  CHECK(grantor.is_refused_as_too_slow(2, now) && grantor.delay_of(2, now) == 50ms);
  CHECK(ask(3, last) == LeaseVerdict::kGranted && !grantor.is_refused_as_too_slow(3, now));

  commit_for(6, 0ms);
  CHECK(verdict == LeaseVerdict::kGranted);
  CHECK(!grantor.is_refused_as_too_slow(2, now) && grantor.delay_of(2, now) == 0ms);
}

TEST(LeaseGrantor, a_refused_member_is_sent_each_commit_like_a_holder_and_delays_none) {
  commit_for(5, 50ms);

  CHECK(grantor.holders() == std::vector<NodeId>{2});
  LONGS_EQUAL(last + 1, grantor.released_for(1, last + 1));
}

TEST(LeaseGrantor, a_member_is_named_only_while_it_is_read) {
  commit_for(5, 50ms);
  is_asking = false;
  run_for(LeaseGrantor::kReadMemory - 10ms);
  CHECK(grantor.is_refused_as_too_slow(2, now));

  run_for(10ms);
  CHECK(!grantor.is_refused_as_too_slow(2, now) && !grantor.delay_of(2, now));
  CHECK(ask(2, last) == LeaseVerdict::kTooSlow);
}

TEST(LeaseGrantor, a_member_is_punctual_or_not_only_while_it_is_measured) {
  commit_for(2, 0ms);
  CHECK(grantor.is_punctual(2, now) == true);
  CHECK_FALSE(grantor.is_punctual(3, now).has_value());

  commit_for(2, 50ms);
  CHECK(grantor.is_punctual(2, now) == false);

  is_asking = false;
  run_for(LeaseGrantor::kReadMemory);
  CHECK_FALSE(grantor.is_punctual(2, now).has_value());
}

TEST(LeaseGrantor, the_leader_is_not_measured) {
  for (int i = 0; i < 50; i++) {
    CHECK(ask(1, 0) == LeaseVerdict::kGranted);
    last++;
    run_for(100ms);
  }
  CHECK_FALSE(grantor.delay_of(1, now).has_value());
}

TEST(LeaseGrantor, a_pause_of_the_leader_is_no_delay_of_a_holder) {
  run_for(100ms);
  last++;
  grantor.measure(last, last - 1, now);
  grantor.measure(last, last, now);
  pass(300ms);
  ask(2, applied_by_holder = last);
  run_for(2s);

  CHECK_FALSE(grantor.delay_of(2, now).has_value());
}

// Version 0.37.0 stops reporting at each refusal, and asks again after the time of a lease.
TEST(LeaseGrantor, F10_a_slow_member_of_the_previous_release_does_not_seem_to_recover) {
  commit_for(5, 50ms);
  is_asking = false;

  for (int i = 0; i < 40; i++) {
    CHECK(ask(2, last) == LeaseVerdict::kTooSlow);
    last++;
    grantor.measure(last, last - 1, now);
    grantor.measure(last, last, now);
    report(2, {.applied = last - 1, .needs_reply = true});
    run_for(codec::kReadLeaseTime);
    CHECK(grantor.is_refused_as_too_slow(2, now));
  }
}

TEST(LeaseGrantor, a_removed_member_is_forgotten_when_it_awaits_no_release) {
  commit_for(5, 50ms);
  is_asking = false;
  std::erase_if(members.members, [](const Member& member) { return member.id == 2; });
  for (int i = 0; i < 4; i++) {
    report(2, {.awaits_releases = true});
    run_for(400ms);
    CHECK(grantor.has_subscribers());
  }

  run_for(1200ms);
  CHECK_FALSE(grantor.delay_of(2, now).has_value());
}

TEST(LeaseGrantor, F6_older_leases_end_when_all_but_the_spares_have_reported) {
  for (const NodeId id : {1, 2, 3, 4}) {
    CHECK(grantor.has_older_leases());
    report(id, {});
    pass(1ms);
  }
  CHECK_FALSE(grantor.has_older_leases());
}

TEST(LeaseGrantor, F6_older_leases_end_when_a_majority_of_the_voters_has_been_silent) {
  report(1, {.older_silence_us = UINT64_MAX});
  report(4, {.older_silence_us = 900000});
  report(2, {.older_silence_us = 400000});

  pass(99ms);
  CHECK(grantor.has_older_leases());
  pass(1ms);
  CHECK_FALSE(grantor.has_older_leases());
}

TEST(LeaseGrantor, F6_older_leases_end_without_any_report) {
  pass(codec::kReadLeaseTime - 1ms);
  CHECK(grantor.has_older_leases());
  pass(1ms);
  CHECK_FALSE(grantor.has_older_leases());
}

TEST(LeaseGrantor, a_subscriber_hears_of_each_release_once_and_again_when_it_asks) {
  pass(codec::kReadLeaseTime);  // the leases of earlier leaders end
  ask(2, 5);
  report(3, {.boot = 6, .awaits_releases = true, .needs_reply = true});
  const auto replies = grantor.take_releases(9);
  LONGS_EQUAL(1, replies.size());
  CHECK(replies[0].first == 3 && replies[0].second.boot == 6 && replies[0].second.released == 5);
  CHECK(grantor.take_releases(9).empty());

  report(3, {.boot = 6, .awaits_releases = true, .needs_reply = true});
  LONGS_EQUAL(1, grantor.take_releases(9).size());

  pass(codec::kReadLeaseTime);
  CHECK(!grantor.has_subscribers() && grantor.take_releases(10).empty());
}

}  // namespace dqlite::raft
