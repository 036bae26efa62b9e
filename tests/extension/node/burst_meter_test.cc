// Which commits of a follower are a burst that leadership should follow.
#include "extension/node/burst_meter.h"

#include <CppUTest/TestHarness.h>

#include <chrono>
#include <optional>
#include <random>

using namespace dqlite;
using namespace std::chrono_literals;

// The round trip is 10 ms.
TEST_GROUP(BurstMeter) {
  static constexpr int kNever = -1;
  static constexpr Clock::duration kCost = 21ms;

  std::optional<extension::BurstMeter> meter{std::in_place, vfs::kLockTimings};
  Deadline now = Deadline(1h);
  uint64_t total = 0;

  // Returns true if the transaction justifies a transfer.
  bool commit(bool begins_lease = true) {
    meter->count({.member = 2, .begins_lease = begins_lease, .total = total++}, kCost, now);
    return meter->justifies_transfer(kCost);
  }

  // Returns the number of leases after which a transfer is justified. Other members commit once after each `between_others`.
  int leases_until_transfer(int most, Clock::duration interval = 30ms, int between_others = 1000) {
    for (int leases = 1; leases <= most; leases++) {
      now += interval;
      if (commit()) return leases;
      if (leases % between_others == 0) total++;
    }
    return kNever;
  }

  // Returns how often leadership moves in an hour in which each request goes to the leader or the follower at random. A new
  // leader has a new meter, and stays for a minute.
  int moves_in_an_hour(std::mt19937 & random, double requests_per_second, int commits_per_request) {
    std::exponential_distribution<double> gap(requests_per_second);
    Deadline stays_until = now;
    int moves = 0;
    for (const Deadline end = now + 1h; now < end;) {
      now += std::chrono::duration_cast<Clock::duration>(std::chrono::duration<double>(gap(random)));
      bool is_on_follower = random() % 2 == 0;

      for (int i = 0; i < commits_per_request; i++) {
        if (i > 0) now += 30ms;
        if (!is_on_follower) {
          total++;
        } else if (commit() && now >= stays_until) {
          moves++;
          meter.emplace(vfs::kLockTimings);
          stays_until = now + 1min;
          is_on_follower = false;
        }
      }
    }
    return moves;
  }
};

TEST(BurstMeter, a_burst_has_ten_leases) {
  LONGS_EQUAL(10, leases_until_transfer(100));
}

TEST(BurstMeter, the_transactions_of_one_lease_count_once) {
  for (int lease = 1; lease <= 9; lease++) {
    for (int i = 0; i < 10; i++) {
      now += 3ms;
      CHECK_FALSE(commit(i == 0));
    }
  }
  CHECK(commit());
}

TEST(BurstMeter, leases_that_overlap_lose_no_more_than_the_time_that_passes) {
  LONGS_EQUAL(101, leases_until_transfer(200, 1ms));
}

TEST(BurstMeter, a_follower_that_is_slow_for_other_reasons_has_no_burst) {
  LONGS_EQUAL(kNever, leases_until_transfer(200, 120ms));
}

TEST(BurstMeter, a_pause_ends_a_burst) {
  LONGS_EQUAL(kNever, leases_until_transfer(3));
  now += 200ms;
  LONGS_EQUAL(7, leases_until_transfer(100));

  now += 300ms;
  LONGS_EQUAL(kNever, leases_until_transfer(10));
}

TEST(BurstMeter, a_burst_has_three_quarters_of_all_commits) {
  LONGS_EQUAL(kNever, leases_until_transfer(200, 30ms, 2));

  now += 1h;
  LONGS_EQUAL(10, leases_until_transfer(200, 30ms, 3));
}

TEST(BurstMeter, a_burst_is_three_times_as_long_as_the_recent_ones_or_has_a_hundred_leases) {
  LONGS_EQUAL(kNever, leases_until_transfer(8));
  for (const int leases : {24, 72, 100, 100}) {
    now += 1s;
    LONGS_EQUAL(leases, leases_until_transfer(200));
  }
}

TEST(BurstMeter, a_burst_is_remembered_for_five_to_ten_minutes) {
  LONGS_EQUAL(10, leases_until_transfer(200));
  now += 6min;
  LONGS_EQUAL(30, leases_until_transfer(200));
  now += 10min;
  LONGS_EQUAL(10, leases_until_transfer(200));
}

// Without the comparison with recent bursts, it would move up to fifty times.
TEST(BurstMeter, an_hour_of_balanced_load_seldom_moves_leadership) {
  std::mt19937 random(1);
  for (const double requests_per_second : {5.0, 12.0, 30.0, 200.0}) {
    meter.emplace(vfs::kLockTimings);
    CHECK(moves_in_an_hour(random, requests_per_second, 1) <= 2);
  }

  meter.emplace(vfs::kLockTimings);
  CHECK(moves_in_an_hour(random, 2, 5) <= 5);
  meter.emplace(vfs::kLockTimings);
  CHECK(moves_in_an_hour(random, 0.3, 25) <= 10);
}
