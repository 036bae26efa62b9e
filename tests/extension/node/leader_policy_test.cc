#include "extension/node/leader_policy.h"

#include <CppUTest/TestHarness.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <optional>
#include <random>
#include <utility>

using namespace dqlite;
using namespace std::chrono_literals;

// Member 1 leads. Members 2 and 3 are ready to lead, and 1 ms away.
TEST_GROUP(LeaderPolicy) {
  static constexpr int kNever = -1;

  extension::LeaderPolicy policy{vfs::kLockTimings};
  raft::NodeStatus status;
  vfs::CommitCounts counts;
  std::array<uint64_t, 3> rates{};  // transactions in each second, of members 1 to 3
  Deadline now;
  raft::NodeId chosen = 0;
  extension::OpenWork work;
  std::optional<Clock::duration> lock_wait;  // of the last burst that was followed

  void setup() override {
    status.node_state = raft::NodeState::kLeader;
    status.term = 1;
    for (raft::NodeId id = 1; id <= 3; id++) {
      raft::MemberStatus& each = status.members.emplace_back();
      each.member.id = id;
      each.is_self = id == 1;
      each.is_ready_to_lead = id != 1;
      each.member.role = raft::MemberRole::kVoter;
      if (id != 1) each.round_trip = 1ms;
      if (id != 1) each.is_punctual = true;
    }
  }

  raft::MemberStatus& member(size_t id) {
    return status.members.at(id - 1);
  }

  void weigh(uint64_t first, uint64_t second, uint64_t third) {
    member(1).weight = first;
    member(2).weight = second;
    member(3).weight = third;
  }

  // Returns the seconds from the next check until the one that chooses a member.
  int seconds_until_chosen(int most = 1000) {
    for (int second = 0; second <= most; second++) {
      now += 1s;
      counts.total += rates[0] + rates[1] + rates[2];
      counts.by_follower[2] += rates[1];
      counts.by_follower[3] += rates[2];
      if (const auto choice = policy.next(status, counts, now)) {
        chosen = choice->member.id;
        return second;
      }
    }
    return kNever;
  }

  // Makes the checks after which the other members are candidates.
  void await_candidates() {
    LONGS_EQUAL(kNever, seconds_until_chosen(3));
  }

  // Lets member 2 commit in a loop, between two checks. Returns the number of commits after which it is chosen.
  int commits_until_chosen(int most = 200) {
    for (int commits = 1; commits <= most; commits++) {
      now += 1ms + 3 * *member(2).round_trip;
      if (!policy.note_commit({.member = 2, .begins_lease = true, .total = counts.total++}, now)) continue;

      if (const auto choice = policy.follow_burst(2, status, work, now)) {
        LONGS_EQUAL(2, choice->member.id);
        lock_wait = choice->burst_lock_wait;
        return commits;
      }
    }
    return kNever;
  }

  // Returns how often leadership moves in an hour in which each request goes to a random one of the first `machines` members.
  int moves_in_an_hour(std::mt19937 & random, size_t machines, double requests_per_second,
                       uint64_t commits_per_request) {
    std::poisson_distribution<int> requests(requests_per_second);
    std::array<size_t, 3> place{0, 1, 2};  // of each machine in `rates`
    int moves = 0;
    for (int second = 0; second < 3600; second++) {
      rates = {};
      for (int left = requests(random); left > 0; left--)
        rates[place[random() % machines]] += commits_per_request;
      if (seconds_until_chosen(0) == kNever) continue;

      moves++;
      std::swap(*std::ranges::find(place, 0U), *std::ranges::find(place, chosen - 1));
      status.term++;
      status.leads_by_transfer = true;
    }
    return moves;
  }
};

TEST(LeaderPolicy, the_lowest_weight_leads_within_seconds_of_an_election) {
  weigh(9, 5, 4);
  LONGS_EQUAL(3, seconds_until_chosen());
  LONGS_EQUAL(3, chosen);
}

TEST(LeaderPolicy, G51_the_lowest_weight_leads_a_minute_after_a_transfer) {
  weigh(9, 0, 9);
  status.leads_by_transfer = true;
  LONGS_EQUAL(60, seconds_until_chosen());
}

TEST(LeaderPolicy, a_slow_disk_outweighs_the_weight) {
  weigh(0, 6, 5);
  status.has_slow_disk = true;
  LONGS_EQUAL(3, seconds_until_chosen());
  LONGS_EQUAL(3, chosen);
}

TEST(LeaderPolicy, equal_and_higher_weights_move_nothing) {
  weigh(5, 5, 6);
  LONGS_EQUAL(kNever, seconds_until_chosen());
}

TEST(LeaderPolicy, a_follower_chooses_nobody) {
  weigh(9, 0, 0);
  status.node_state = raft::NodeState::kFollower;
  LONGS_EQUAL(kNever, seconds_until_chosen());
}

TEST(LeaderPolicy, a_member_that_is_not_ready_is_skipped) {
  weigh(9, 0, 5);
  member(2).is_ready_to_lead = false;
  LONGS_EQUAL(3, seconds_until_chosen());
  LONGS_EQUAL(3, chosen);
}

TEST(LeaderPolicy, a_member_that_is_ready_only_for_moments_is_never_chosen) {
  weigh(9, 0, 9);
  for (int i = 0; i < 100; i++) {
    member(2).is_ready_to_lead = i % 2 == 0;
    LONGS_EQUAL(kNever, seconds_until_chosen(2));
  }
}

TEST(LeaderPolicy, a_member_that_does_not_take_over_is_tried_less_and_less_often) {
  weigh(9, 0, 9);
  LONGS_EQUAL(3, seconds_until_chosen());
  for (const int wait : {6, 12, 24, 48, 96, 192, 300, 300, 300})
    LONGS_EQUAL(wait, 1 + seconds_until_chosen());
}

TEST(LeaderPolicy, a_member_that_fails_whenever_it_leads_is_tried_less_often_until_that_is_long_ago) {
  weigh(9, 0, 9);
  for (const int wait : {3, 6, 12, 24}) {
    LONGS_EQUAL(wait, seconds_until_chosen());
    status.term += 2;
  }
  now += 10min;
  LONGS_EQUAL(3, seconds_until_chosen());
}

TEST(LeaderPolicy, the_next_weight_leads_if_the_lowest_does_not_take_over) {
  weigh(9, 0, 5);
  seconds_until_chosen();
  LONGS_EQUAL(2, chosen);
  LONGS_EQUAL(0, seconds_until_chosen());
  LONGS_EQUAL(3, chosen);
}

TEST(LeaderPolicy, writes_choose_among_the_lowest_weights_and_never_outweigh_them) {
  rates = {0, 0, 1000};
  weigh(0, 0, 1);
  LONGS_EQUAL(kNever, seconds_until_chosen());
  weigh(1, 0, 0);
  LONGS_EQUAL(0, seconds_until_chosen());
  LONGS_EQUAL(3, chosen);
}

TEST(LeaderPolicy, G51_writes_move_nothing_within_a_minute_of_a_transfer) {
  rates = {0, 100, 0};
  status.leads_by_transfer = true;
  LONGS_EQUAL(kNever, seconds_until_chosen(58));
  status.term++;
  LONGS_EQUAL(60, seconds_until_chosen());
}

TEST(LeaderPolicy, a_majority_of_the_writes_moves_nothing_within_a_minute_of_an_election) {
  rates = {20, 100, 0};
  LONGS_EQUAL(kNever, seconds_until_chosen(58));
  status.term++;
  LONGS_EQUAL(60, seconds_until_chosen());
}

TEST(LeaderPolicy, nine_tenths_of_the_writes_move_leadership_at_any_rate) {
  rates = {2, 0, 17};
  LONGS_EQUAL(kNever, seconds_until_chosen());
  rates = {1, 0, 9};
  LONGS_EQUAL(14, seconds_until_chosen());
  LONGS_EQUAL(3, chosen);
}

TEST(LeaderPolicy, a_sole_writer_leads_after_fifteen_rare_writes) {
  for (int write = 1; write <= 15; write++) {
    rates = {};
    LONGS_EQUAL(kNever, seconds_until_chosen(100));
    rates = {0, 0, 1};
    LONGS_EQUAL(write == 15 ? 0 : kNever, seconds_until_chosen(0));
  }
  LONGS_EQUAL(3, chosen);
}

TEST(LeaderPolicy, leadership_follows_a_program_that_has_moved) {
  rates = {1000, 0, 0};
  LONGS_EQUAL(kNever, seconds_until_chosen());
  rates = {0, 1, 0};
  LONGS_EQUAL(14, seconds_until_chosen());
  LONGS_EQUAL(2, chosen);

  status.term += 2;
  LONGS_EQUAL(15, seconds_until_chosen());
}

TEST(LeaderPolicy, a_sole_writer_that_is_not_ready_does_not_lead) {
  rates = {0, 0, 10};
  member(3).is_ready_to_lead = false;
  LONGS_EQUAL(kNever, seconds_until_chosen());
}

TEST(LeaderPolicy, an_hour_of_light_balanced_load_moves_leadership_at_most_twice) {
  std::mt19937 random(1);
  for (const size_t machines : {2, 3}) {
    for (const double requests_per_second : {0.05, 0.3, 1.0, 5.0}) {
      for (const uint64_t commits_per_request : {1, 5, 25}) {
        if (requests_per_second * static_cast<double>(commits_per_request) > 10) continue;
        CHECK(moves_in_an_hour(random, machines, requests_per_second, commits_per_request) <= 2);
      }
    }
  }
}

TEST(LeaderPolicy, a_member_needs_three_times_the_writes_of_the_leader) {
  rates = {101, 300, 0};
  LONGS_EQUAL(kNever, seconds_until_chosen());
  rates = {100, 300, 0};
  CHECK(seconds_until_chosen(20) != kNever);
  LONGS_EQUAL(2, chosen);
}

TEST(LeaderPolicy, few_writes_move_leadership_only_if_they_wait_long) {
  rates = {4, 20, 0};
  LONGS_EQUAL(kNever, seconds_until_chosen());
  rates = {1, 3, 0};
  member(2).round_trip = 80ms;
  CHECK(seconds_until_chosen(20) != kNever);
}

TEST(LeaderPolicy, single_slow_round_trips_move_nothing) {
  rates = {1, 5, 0};
  for (int i = 0; i < 100; i++) {
    member(2).round_trip = i % 2 == 0 ? 1ms : 500ms;
    LONGS_EQUAL(kNever, seconds_until_chosen(2));
  }
}

TEST(LeaderPolicy, two_members_that_share_the_writes_take_leadership_from_a_distant_one) {
  member(2).round_trip = member(3).round_trip = 80ms;
  rates = {0, 3, 3};
  LONGS_EQUAL(60, seconds_until_chosen());
}

TEST(LeaderPolicy, a_distant_member_does_not_take_leadership_from_the_writers_near_the_leader) {
  member(3).round_trip = 80ms;
  rates = {0, 2, 5};
  LONGS_EQUAL(kNever, seconds_until_chosen());
}

TEST(LeaderPolicy, writes_that_a_balancer_spreads_move_nothing) {
  rates = {200, 400, 400};
  LONGS_EQUAL(kNever, seconds_until_chosen());
}

TEST(LeaderPolicy, a_slow_sole_writer_leads_only_if_its_distance_explains_its_marks) {
  rates = {0, 100, 0};
  member(2).is_punctual = false;
  member(2).commit_delay = 80ms;
  LONGS_EQUAL(kNever, seconds_until_chosen());

  status.term++;
  member(2).round_trip = 80ms;
  LONGS_EQUAL(15, seconds_until_chosen());
}

// --- bursts ---

TEST(LeaderPolicy, a_burst_moves_leadership_when_it_has_lost_100_ms) {
  await_candidates();
  LONGS_EQUAL(34, commits_until_chosen());
  CHECK(lock_wait == 28ms);
}

TEST(LeaderPolicy, a_burst_between_distant_members_needs_ten_commits_and_waits_less_than_a_deadlock) {
  member(2).round_trip = member(3).round_trip = 240ms;
  await_candidates();
  LONGS_EQUAL(10, commits_until_chosen());
  CHECK(lock_wait == 475ms);
}

TEST(LeaderPolicy, a_slow_round_trip_does_not_shorten_a_burst) {
  await_candidates();
  member(2).round_trip = 50ms;
  LONGS_EQUAL(kNever, seconds_until_chosen(20));
  member(2).round_trip = 1ms;
  LONGS_EQUAL(34, commits_until_chosen());
}

TEST(LeaderPolicy, a_burst_moves_nothing_while_its_member_has_a_mark_or_is_unmeasured) {
  await_candidates();
  member(2).is_punctual = false;
  LONGS_EQUAL(kNever, commits_until_chosen());
  member(2).is_punctual.reset();
  LONGS_EQUAL(kNever, commits_until_chosen());

  member(2).is_punctual = true;
  CHECK(commits_until_chosen(25) != kNever);
}

TEST(LeaderPolicy, a_burst_moves_nothing_while_a_client_is_connected_or_a_long_transaction_is_open) {
  await_candidates();
  work = {.has_clients = true};
  LONGS_EQUAL(kNever, commits_until_chosen());
  work = {.longest_write = 60ms};
  LONGS_EQUAL(kNever, commits_until_chosen());

  work = {.longest_write = 10ms};
  CHECK(commits_until_chosen(25) != kNever);
}

TEST(LeaderPolicy, a_burst_that_cannot_be_followed_asks_for_a_status_ten_times_a_second) {
  await_candidates();
  work.has_clients = true;
  LONGS_EQUAL(kNever, commits_until_chosen());

  int requests = 0;
  for (int commits = 0; commits < 250; commits++)
    requests +=
        policy.note_commit({.member = 2, .begins_lease = true, .total = counts.total++}, now += 4ms) ? 1 : 0;
  LONGS_EQUAL(10, requests);
}

TEST(LeaderPolicy, a_burst_moves_nothing_during_a_rolling_upgrade) {
  await_candidates();
  member(3).version = "0.37.0";
  LONGS_EQUAL(kNever, commits_until_chosen());

  member(3).version = "0.40.0";
  CHECK(commits_until_chosen(25) != kNever);
}

TEST(LeaderPolicy, a_burst_never_outweighs_the_weights) {
  await_candidates();
  weigh(0, 1, 0);
  LONGS_EQUAL(kNever, commits_until_chosen());
  weigh(1, 1, 0);
  LONGS_EQUAL(kNever, commits_until_chosen());

  member(3).is_ready_to_lead = false;
  CHECK(commits_until_chosen() != kNever);
}

TEST(LeaderPolicy, G51_a_burst_moves_nothing_within_a_minute_of_a_transfer) {
  status.leads_by_transfer = true;
  LONGS_EQUAL(kNever, seconds_until_chosen(58));
  LONGS_EQUAL(kNever, commits_until_chosen());

  now += 2s;
  CHECK(commits_until_chosen() != kNever);
}

TEST(LeaderPolicy, a_burst_needs_a_candidate_of_this_term) {
  LONGS_EQUAL(kNever, commits_until_chosen());
  LONGS_EQUAL(kNever, seconds_until_chosen(0));
  LONGS_EQUAL(kNever, commits_until_chosen());

  await_candidates();
  member(2).is_ready_to_lead = false;
  LONGS_EQUAL(kNever, commits_until_chosen());
  member(2).is_ready_to_lead = true;
  status.term++;
  LONGS_EQUAL(kNever, commits_until_chosen());

  await_candidates();
  CHECK(commits_until_chosen() != kNever);
}

TEST(LeaderPolicy, a_burst_on_a_member_that_does_not_take_over_is_followed_less_and_less_often) {
  await_candidates();
  LONGS_EQUAL(34, commits_until_chosen());
  for (const int seconds : {6, 12, 24}) LONGS_EQUAL(250 * seconds, commits_until_chosen(10000));
}

TEST(LeaderPolicy, a_burst_on_a_distant_member_does_not_take_leadership_from_the_near_ones) {
  member(2).round_trip = 10ms;
  await_candidates();
  LONGS_EQUAL(kNever, commits_until_chosen());

  member(3).member.role = raft::MemberRole::kStandby;
  CHECK(commits_until_chosen() != kNever);
}
