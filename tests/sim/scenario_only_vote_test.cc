// Clusters of two members: when both vote, and how a transfer of leadership moves the only vote.
#include "tests/sim/scenario.h"

namespace {

struct TwoMachines {
  explicit TwoMachines(uint64_t seed, size_t voters = 3, bool is_replica = false) : cluster(seed) {
    cluster.options.roles.voters = voters;
    cluster.form(1);
    cluster.options.replica.is_standby = is_replica;
    const SimHost& second = cluster.add_host();
    CHECK(cluster.run_until([&] { return second.is_member(); }));
    CHECK(cluster.write(3));
    CHECK(cluster.settle());
  }

  // `target`: 0 for any member.
  void begin_transfer(int asker, int target, Micros timeout = 5 * kSecond) {
    const NodeId id = target == 0 ? 0 : cluster.host(target).identity.node_id;
    cluster.host(asker).process()->change_members({MemberAction::kTransfer, id, ""}, timeout);
  }
  bool transfer(int asker, int target) {
    const uint64_t before = cluster.world.counters[Count::kMemberChanges];
    begin_transfer(asker, target);
    return cluster.run_until([&] { return cluster.world.counters[Count::kMemberChanges] > before; },
                             6 * kSecond);
  }
  const Configuration& members_on(int host) { return cluster.host(host).process()->core().configuration(); }
  void remove_host(int number) {
    const uint64_t before = cluster.world.counters[Count::kMemberChanges];
    cluster.await_leader()->process()->change_members(
        {MemberAction::kRemove, cluster.host(number).identity.node_id, ""}, 5 * kSecond);
    CHECK(cluster.run_until([&] { return cluster.world.counters[Count::kMemberChanges] > before; }));
  }
  void check_one_unpinned_voter() { check_unpinned_voters(1); }
  void check_unpinned_voters(size_t count) {
    CHECK(cluster.write(3));
    CHECK(cluster.settle());
    for (int host : {1, 2}) {
      LONGS_EQUAL(count, members_on(host).voter_count());
      for (const Member& member : members_on(host).members) CHECK_FALSE(member.pinned || member.promote);
    }
    cluster.world.checker.check_acked_are_there(
        cluster.leader()->process()->state_machine().state().last.index);
    STRCMP_EQUAL("", cluster.violation().c_str());
  }

  SimCluster cluster;
};

}  // namespace

TEST_GROUP(SimOnlyVote){};

TEST(SimOnlyVote, former_voter_may_lose_power_as_soon_as_the_transfer_returns) {
  for (size_t voters : {1U, 3U}) {
    TwoMachines two(voters, voters);
    for (int round = 0; round < 8; round++) {
      const int from = 1 + round % 2;
      const int to = 3 - from;
      CHECK(two.transfer(round % 4 < 2 ? from : to, round < 4 ? to : 0));
      LONGS_EQUAL(1, two.members_on(to).voter_count());

      two.cluster.host(from).end(SimHost::End::kPowerLoss, false);
      two.cluster.restart(two.cluster.host(to));
      CHECK(two.cluster.write(3));
      two.cluster.host(from).start();
      two.check_one_unpinned_voter();
    }
  }
}

TEST(SimOnlyVote, crash_or_partition_in_the_middle_leaves_one_voter) {
  for (uint64_t seed = 0; seed < 80; seed++) {
    TwoMachines two(seed, seed % 3 == 0 ? 1 : 3);
    SimCluster& cluster = two.cluster;
    cluster.begin_load(50 * kMillisecond);
    two.begin_transfer(seed % 8 < 4 ? 1 : 2, 2);
    for (int step = 0; step < 50000 && two.members_on(1).voter_count() == 1; step++) cluster.run_for(100);
    LONGS_EQUAL(2, two.members_on(1).voter_count());
    cluster.run_for(Micros{200} << (seed / 8));

    if (seed % 4 == 0) cluster.isolate(cluster.host(2));
    if (seed % 2 == 1) cluster.host(1).end(SimHost::End::kPowerLoss, true);
    if (seed % 4 >= 2) cluster.host(2).end(SimHost::End::kPowerLoss, true);
    cluster.stop_load();
    cluster.run_for(6 * kSecond);

    cluster.world.network.heal();
    for (int host : {1, 2}) cluster.host(host).start();
    cluster.run_for(15 * kSecond);
    two.check_one_unpinned_voter();
  }
}

TEST(SimOnlyVote, timeout_in_the_middle_leaves_one_voter) {
  TwoMachines two(1);
  for (Micros timeout = 0; timeout < 300 * kMillisecond; timeout += 20 * kMillisecond) {
    two.begin_transfer(1, 0, timeout);
    two.cluster.run_for(3 * kSecond);
    two.check_one_unpinned_voter();
  }
}

TEST(SimOnlyVote, standby_that_has_just_died_gets_no_vote) {
  TwoMachines two(1);
  two.cluster.host(2).end(SimHost::End::kPowerLoss, false);
  CHECK_FALSE(two.transfer(1, 2));
  CHECK(two.cluster.write(3));
}

TEST(SimOnlyVote, pinned_voter_gives_up_its_vote) {
  TwoMachines two(1);
  CHECK(two.cluster.host(1)
            .process()
            ->change([](Core& core) { return core.change_role(core.self(), MemberRole::kVoter, true); })
            .is_ok());
  CHECK(two.transfer(1, 2));
  two.check_one_unpinned_voter();
}

TEST(SimOnlyVote, replica_gets_no_vote) {
  for (size_t voters : {1U, 3U}) {
    TwoMachines two(1, voters, true);
    for (int target : {0, 2}) CHECK_FALSE(two.transfer(2, target));
    CHECK_FALSE(two.members_on(1).is_voter(two.cluster.host(2).identity.node_id));
  }
}

TEST(SimOnlyVote, two_voters_stay_after_a_removal_transfers_and_restarts) {
  TwoMachines two(1);
  SimCluster& cluster = two.cluster;
  CHECK(two.transfer(1, 2));
  SimHost& third = cluster.add_host();
  cluster.await_voters(3);
  third.end(SimHost::End::kPowerLoss, false);
  two.remove_host(3);

  for (int host : {1, 1, 2}) {
    CHECK(two.transfer(2, host));
    cluster.restart(cluster.host(host));
    cluster.run_for(15 * kSecond);
    two.check_unpinned_voters(2);
  }

  const uint64_t acked = cluster.acked();
  cluster.follower().end(SimHost::End::kPowerLoss, false);
  cluster.begin_load(50 * kMillisecond);
  cluster.run_for(30 * kSecond);
  LONGS_EQUAL(acked, cluster.acked());
}

TEST(SimOnlyVote, second_member_votes_only_while_the_founder_awaits_it) {
  TwoMachines two(1);
  two.cluster.run_for(30 * kSecond);
  two.check_one_unpinned_voter();

  two.cluster.host(1).process()->shared().awaits_second_voter = true;
  two.cluster.await_voters(2);
  two.cluster.run_for(15 * kSecond);
  two.check_unpinned_voters(2);

  // The founder may not have noticed yet that its wait is over.
  two.cluster.add_host();
  two.cluster.await_voters(3);
  two.cluster.run_for(15 * kSecond);
  two.check_unpinned_voters(3);
}
