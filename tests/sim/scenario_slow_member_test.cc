// One of three members is slow while all are being read. The leader must refuse it a read lease, and name it and no other.
#include <algorithm>
#include <set>
#include <vector>

#include "tests/sim/scenario.h"

TEST_GROUP_BASE(SimSlowMembers, SimScenario) {
  static constexpr Micros kBusyWriter = 5 * kMillisecond;  // the time between two COMMITs
  static constexpr Micros kRareWriter = 400 * kMillisecond;

  SimHost* leader = nullptr;
  SimHost* follower = nullptr;
  std::set<NodeId> ever_named;
  Micros longest_commit = 0;

  void form() {
    cluster.form(3);
    leader = cluster.leader();
    follower = &cluster.follower();
    for (const auto& [number, host] : cluster.hosts()) keep_reading(*host, 100 * kMillisecond, 600 * kSecond);
    cluster.run_for(kSecond);
  }
  [[nodiscard]] Micros now() const {
    return cluster.world.timeline.now();
  }
  [[nodiscard]] std::vector<MemberStatus> members_seen_by(const SimHost* host) const {
    NodeStatus status;
    host->process()->member()->fill(status);
    return status.members;
  }
  [[nodiscard]] MemberStatus follower_seen_by(const SimHost* host) const {
    const std::vector<MemberStatus> members = members_seen_by(host);
    return *std::ranges::find(members, follower->identity.node_id,
                              [](const MemberStatus& each) { return each.member.id; });
  }

  // Returns the time until the COMMIT of one write on the leader returns.
  Micros commit() {
    const Micros began_at = now();
    const uint64_t acked = cluster.acked();
    leader->process()->write(0, 10);
    while (cluster.acked() == acked || leader->process()->reads().has_waiting_commits()) {
      if (now() > began_at + 5 * kSecond) FAIL(("no COMMIT:" + cluster.describe()).c_str());
      cluster.run_for(100);
    }
    return now() - began_at;
  }
  // Returns the median time of the COMMITs.
  Micros write_for(Micros duration, Micros interval) {
    std::vector<Micros> times;
    for (const Micros end = now() + duration; now() < end; cluster.run_for(interval)) {
      times.push_back(commit());
      for (const MemberStatus& each : members_seen_by(leader)) {
        if (each.is_too_slow_for_lease) ever_named.insert(each.member.id);
      }
    }
    std::ranges::sort(times);
    longest_commit = times.back();
    return times[times.size() / 2];
  }

  void check_refusal_and_recovery(const Slowness& slowness, Micros least_delay) {
    form();
    for (const Micros interval : {kBusyWriter, kRareWriter}) {
      const Micros healthy = write_for(5 * kSecond, interval);

      follower->slow_down(slowness);
      write_for(5 * kSecond, interval);
      CHECK_COMPARE(write_for(8 * kSecond, interval), <=, healthy * 3 / 2);
      CHECK_COMPARE(longest_commit, <, 10 * healthy);
      CHECK_FALSE(follower->process()->reads().has_lease());
      CHECK(follower_seen_by(leader).is_too_slow_for_lease);
      CHECK(follower_seen_by(follower).is_too_slow_for_lease);
      CHECK(follower_seen_by(leader).commit_delay >= std::chrono::microseconds(least_delay));

      follower->slow_down({});
      write_for(14 * kSecond, interval);
      CHECK(follower->process()->reads().has_lease());
      CHECK_FALSE(follower_seen_by(leader).is_too_slow_for_lease);
      CHECK_FALSE(follower_seen_by(follower).is_too_slow_for_lease);
    }
    CHECK(ever_named == std::set{follower->identity.node_id});
  }
  void check_nobody_is_named(Micros duration) {
    for (const Micros interval : {kBusyWriter, kRareWriter, kSecond}) write_for(duration, interval);
    CHECK(ever_named.empty());
  }
};

TEST(SimSlowMembers, F11_a_follower_with_a_slow_disk_is_refused_until_it_recovers) {
  check_refusal_and_recovery({.disk = 20 * kMillisecond}, 15 * kMillisecond);
}

TEST(SimSlowMembers, F11_a_follower_that_lags_enough_to_lose_each_lease_is_refused_until_it_recovers) {
  check_refusal_and_recovery({.disk = 400 * kMillisecond}, 200 * kMillisecond);
}

TEST(SimSlowMembers, F11_a_follower_with_a_slow_applier_is_refused_until_it_recovers) {
  check_refusal_and_recovery({.apply = 50 * kMillisecond}, 20 * kMillisecond);
}

TEST(SimSlowMembers, F11_a_follower_with_a_stalled_applier_is_refused_until_it_recovers) {
  check_refusal_and_recovery({.apply = 2 * kSecond}, 200 * kMillisecond);
}

TEST(SimSlowMembers, F11_a_follower_with_a_slow_link_is_refused_until_it_recovers) {
  check_refusal_and_recovery({.link = 20 * kMillisecond}, 30 * kMillisecond);
}

TEST(SimSlowMembers, F11_a_follower_with_a_cpu_quota_is_refused_until_it_recovers) {
  check_refusal_and_recovery({.pause = 80 * kMillisecond, .pause_period = 97 * kMillisecond},
                             10 * kMillisecond);
}

TEST(SimSlowMembers, F11_a_follower_that_is_paused_every_few_seconds_does_not_get_its_lease_back) {
  form();
  follower->slow_down({.pause = 800 * kMillisecond, .pause_period = 3 * kSecond});
  write_for(10 * kSecond, kBusyWriter);

  for (int i = 0; i < 100; i++) {
    write_for(100 * kMillisecond, kBusyWriter);
    CHECK_COMPARE(longest_commit, <, 50 * kMillisecond);
    CHECK(follower_seen_by(leader).is_too_slow_for_lease);
  }
}

TEST(SimSlowMembers, a_slow_follower_gets_a_lease_while_nobody_writes) {
  form();
  follower->slow_down({.link = 20 * kMillisecond});
  write_for(5 * kSecond, kBusyWriter);
  cluster.run_for(DelayMeter::kMemory.count() * kSecond - kSecond);
  CHECK_FALSE(follower->process()->reads().has_lease());

  cluster.run_for(4 * kSecond);
  CHECK(follower->process()->reads().has_lease());
}

TEST(SimSlowMembers, no_member_of_a_busy_machine_is_named) {
  cluster.plan.loop = cluster.plan.apply = cluster.plan.disk = 3 * kMillisecond;
  form();

  check_nobody_is_named(60 * kSecond);
  CHECK(follower_seen_by(leader).commit_delay.has_value());
  CHECK_FALSE(follower_seen_by(follower).commit_delay.has_value());
}

TEST(SimSlowMembers, no_member_is_named_for_a_delay_that_all_have) {
  cluster.plan.loop = 2 * kMillisecond;
  form();
  for (const auto& [number, host] : cluster.hosts()) host->slow_down({.apply = 40 * kMillisecond});

  check_nobody_is_named(20 * kSecond);
  CHECK(cluster.world.counters[Count::kLeasesRefused] > 0);
}

TEST(SimSlowMembers, no_follower_is_named_for_the_slow_disk_of_its_leader) {
  form();
  leader->slow_down({.disk = 100 * kMillisecond});

  check_nobody_is_named(10 * kSecond);
}

TEST(SimSlowMembers, no_follower_is_named_for_the_pauses_of_its_leader) {
  cluster.plan.apply = 2 * kMillisecond;
  form();
  leader->slow_down({.pause = 300 * kMillisecond, .pause_period = 400 * kMillisecond});

  check_nobody_is_named(10 * kSecond);
}

TEST(SimSlowMembers, a_follower_is_not_named_after_a_partition) {
  form();
  cluster.isolate(*follower);
  write_for(10 * kSecond, kRareWriter);
  cluster.world.network.heal();

  check_nobody_is_named(3 * kSecond);
  CHECK(follower->process()->reads().has_lease());
}
