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

  const Configuration members = five_members();
  Deadline now = Deadline(1h);
  LeaseGrantor grantor{1, members, now};
  uint64_t sequence = 0;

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
  void measure(NodeId id, Clock::duration round_trip) {
    for (size_t i = 0; i < LeaseGrantor::kFewestRoundTrips; i++) grantor.note_round_trip(id, round_trip, now);
    grantor.tick(members, 0, now);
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

TEST(LeaseGrantor, a_holder_that_has_lagged_gets_no_lease_for_some_seconds) {
  ask(2, 8);
  tick_for(LeaseGrantor::kLongestLag + 50ms, 9);
  CHECK(ask(2, 9) == LeaseVerdict::kRefused);

  tick_for(LeaseGrantor::kLagPenalty - 50ms, 9);
  CHECK(ask(2, 9) == LeaseVerdict::kRefused);
  tick_for(50ms, 9);
  CHECK(ask(2, 9) == LeaseVerdict::kGranted);
}

TEST(LeaseGrantor, a_pause_of_the_leader_is_no_lag_of_a_holder) {
  ask(2, 8);
  tick_for(50ms, 9);
  pass(300ms);
  tick_for(100ms, 9);

  CHECK(ask(2, 9) == LeaseVerdict::kGranted);
}

TEST(LeaseGrantor, a_member_far_beyond_the_majority_gets_no_lease) {
  measure(2, 1ms);
  measure(3, 5ms);
  measure(4, 6ms);

  CHECK(ask(3) == LeaseVerdict::kGranted);
  CHECK_FALSE(grantor.is_refused_as_too_slow(4, now));
  CHECK(ask(4) == LeaseVerdict::kTooSlow);
  CHECK(grantor.is_refused_as_too_slow(4, now));
}

TEST(LeaseGrantor, a_distance_is_the_shortest_recent_round_trip) {
  measure(2, 1ms);
  measure(3, 1ms);
  pass(1s);
  measure(2, 1ms);
  measure(3, 40ms);
  CHECK(ask(3) == LeaseVerdict::kGranted);

  tick_for(LeaseGrantor::kDistancePeriod - 1s, 0);
  CHECK(ask(3) == LeaseVerdict::kTooSlow);
}

TEST(LeaseGrantor, a_near_standby_does_not_make_the_voters_far) {
  measure(4, 1ms);
  measure(2, 40ms);
  measure(3, 60ms);

  CHECK(ask(2) == LeaseVerdict::kGranted && ask(3) == LeaseVerdict::kGranted);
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
