// Members that change their addresses, and machines that replace others.
#include <algorithm>

#include "tests/sim/scenario.h"

TEST_GROUP_BASE(SimMove, SimScenario) {
  static constexpr size_t kVoters = 3;

  void setup() override {
    cluster.options.roles.voters = kVoters;
  }
  // Host `i + 1` gets the address of host `order[i]`.
  void restart_with_addresses_of(const std::vector<int>& order) {
    for (const auto& [number, host] : cluster.hosts()) {
      host->move_to(cluster.host(order.at(static_cast<size_t>(number) - 1)).address);
      host->end(SimHost::End::kKill, false);
    }
    for (const auto& [number, host] : cluster.hosts()) CHECK(host->start());
  }
  bool is_recorded(SimHost & host) {
    if (cluster.leader() == nullptr) return false;
    return cluster.leader()
               ->process()
               ->core()
               .committed_configuration()
               .find(host.identity.node_id)
               ->address == host.address;
  }
  static NodeStatus status_of(SimHost & host) {
    NodeStatus status;
    if (host.process()->member() != nullptr) host.process()->member()->fill(status);
    return status;
  }
};

TEST(SimMove, exchanged_addresses_are_recorded) {
  cluster.form(3);
  std::vector<int> order = {1, 2, 3};
  while (std::ranges::next_permutation(order).found) {
    CHECK(cluster.settle());
    restart_with_addresses_of(order);
    CHECK(cluster.write(3));
    for (const int number : order)
      CHECK(cluster.run_until([&] { return is_recorded(cluster.host(number)); }));
  }
  CHECK(cluster.settle());
  check_acked_writes();
}

TEST(SimMove, the_only_two_members_change_places) {
  cluster.form(1);
  SimHost& standby = cluster.add_host();
  CHECK(cluster.run_until([&] { return status_of(standby).has_synced; }));

  restart_with_addresses_of({2, 1});
  CHECK(cluster.run_until([&] { return is_recorded(standby); }));
  CHECK(cluster.settle());
}

TEST(SimMove, a_member_takes_the_address_of_an_absent_one) {
  cluster.form(3);
  CHECK(cluster.settle());
  cluster.host(2).move_to(cluster.host(3).address);
  cluster.host(3).end(SimHost::End::kKill, false);
  cluster.restart(cluster.host(2));
  CHECK(cluster.write(3));

  for (const MemberStatus& each : status_of(cluster.host(1)).members)
    CHECK(each.member.address == cluster.find(each.member.id)->address);
}

TEST(SimMove, twenty_machines_are_replaced_without_a_pause) {
  cluster.form(3);
  cluster.begin_load(20 * kMillisecond);
  for (int oldest = 1; oldest <= 20; oldest++) {
    SimHost& added = cluster.add_host(oldest + 1);
    CHECK(cluster.run_until([&] { return status_of(added).has_synced; }));

    SimHost& leaving = cluster.host(oldest);
    leaving.stop_in_order();
    CHECK(cluster.run_until([&] { return !leaving.is_up(); }));
    const Configuration& members = cluster.await_leader()->process()->core().committed_configuration();
    CHECK(members.is_voter(added.identity.node_id));
    CHECK_FALSE(members.is_voter(leaving.identity.node_id));
  }
  cluster.stop_load();
  CHECK(cluster.write(1));
  check_acked_writes();
}

TEST(SimMove, only_a_disk_that_stays_slow_is_reported) {
  cluster.form(3);
  SimHost& leader = *cluster.leader();
  const auto is_slow = [&] { return status_of(leader).has_slow_disk; };
  cluster.begin_load(100 * kMillisecond);
  leader.hang_disk(2 * kSecond);
  CHECK_FALSE(cluster.run_until(is_slow, 15 * kSecond));

  leader.plan.disk = 150 * kMillisecond;
  CHECK(cluster.run_until(is_slow));
  CHECK_FALSE(status_of(cluster.follower()).has_slow_disk);

  leader.plan.disk = HostPlan().disk;
  CHECK(cluster.run_until([&] { return !is_slow(); }));
}

TEST(SimMove, two_voters_exit_together_beside_one_standby) {
  cluster.form(3);
  SimHost& added = cluster.add_host();
  CHECK(cluster.run_until([&] { return status_of(added).has_synced; }));

  for (const int number : {2, 3}) cluster.host(number).stop_in_order();
  CHECK(cluster.run_until([&] { return !cluster.host(2).is_up() && !cluster.host(3).is_up(); }));
  CHECK(cluster.write(3));
}
