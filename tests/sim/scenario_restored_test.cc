// Scenarios with disks that go back to an earlier state: what a member has forgotten then, and who remembers
// it [A13].
#include "tests/sim/scenario.h"

// clang-format off
TEST_GROUP_BASE(SimRestored, SimScenario) {
  // Makes the host forget everything that it confirmed in these writes.
  void restore_after(SimHost& host, int writes) {
    host.take_snapshot();
    CHECK(cluster.write(writes));
    CHECK(cluster.settle());
    host.restore();
  }
  static bool is_told(const SimHost& host) {
    return host.is_up() && host.process()->core().is_vote_suspended();
  }
};
// clang-format on

TEST(SimRestored, A13_a_follower_is_told_gets_all_again_and_votes_again) {
  cluster.form(3);
  SimHost& host = cluster.follower();
  restore_after(host, 30);
  host.start();
  CHECK(cluster.run_until([&] { return is_told(host); }));
  CHECK(cluster.write(10));
  CHECK(cluster.run_until([&] { return !host.is_damaged(); }));
  CHECK(cluster.settle());
  // The host's vote and disk are needed while one of the others is down.
  for (auto& [number, other] : cluster.hosts()) {
    if (other.get() == &host) continue;
    other->end(SimHost::End::kPowerLoss, false);
    CHECK(cluster.write(5));
    other->start();
    CHECK(cluster.settle());
  }
  check_acked_writes();
}

TEST(SimRestored, A13_a_leader_is_told_too) {
  cluster.form(3);
  SimHost& host = *cluster.leader();
  restore_after(host, 30);
  host.start();
  CHECK(cluster.run_until([&] { return is_told(host); }));
  CHECK(cluster.write(10));
  CHECK(cluster.settle());
  check_acked_writes();
}

TEST(SimRestored, A13_the_only_voter_hears_its_standby_before_it_leads) {
  cluster.form(1);
  SimHost& host = *cluster.leader();
  cluster.add_host();
  CHECK(cluster.run_until(
      [&] { return host.process()->core().committed_configuration().members.size() == 2; }));
  CHECK(cluster.settle());
  LONGS_EQUAL(1, host.process()->core().configuration().voter_count());
  host.take_snapshot();
  CHECK(cluster.write(30));
  cluster.run_for(2 * kSecond);  // the standby learns what the voter has confirmed
  host.restore();
  host.start();
  CHECK(cluster.run_until([&] { return is_told(host); }));
  cluster.run_for(5 * kSecond);
  STRCMP_EQUAL("", cluster.violation().c_str());
}

TEST(SimRestored, A13_a_state_behind_which_the_log_was_cut_comes_back_by_a_snapshot) {
  cluster.options.log_tail_bytes = 0;
  cluster.form(3);
  SimHost& host = cluster.follower();
  host.take_snapshot();
  CHECK(cluster.write(200, 2000));
  CHECK(cluster.settle());
  for (auto& [number, each] : cluster.hosts()) each->process()->make_checkpoint();
  cluster.run_for(5 * kSecond);
  CHECK(cluster.leader()->process()->log().start().last.index > 100);
  host.restore();
  host.start();
  CHECK(cluster.write(10));
  CHECK(cluster.settle());
  check_acked_writes();
}

// Host b was down while a and c confirmed writes, and c comes back without them. The votes of b and c must
// not decide that they are lost.
TEST(SimRestored, A13_what_only_one_has_left_is_not_voted_away) {
  for (uint64_t seed = 1; seed <= 40; seed++) {
    SimCluster each(seed);
    each.form(3);
    SimHost& a = *each.leader();
    std::vector<SimHost*> others;
    for (auto& [number, host] : each.hosts()) {
      if (host.get() != &a) others.push_back(host.get());
    }
    SimHost& b = *others[0];
    SimHost& c = *others[1];
    c.take_snapshot();
    b.end(SimHost::End::kPowerLoss, false);
    CHECK(each.write(20));
    c.restore();
    // All start at once, so that any of them may be the first to campaign.
    if (seed % 2 == 0) a.end(SimHost::End::kKill, false);
    for (SimHost* host : {&b, &c, &a}) host->start();
    CHECK(each.write(5));
    CHECK(each.settle());
    each.world.checker.check_acked_are_there(each.leader()->process()->state_machine().state().last.index);
    STRCMP_EQUAL("", each.violation().c_str());
  }
}

// Continues where the test before ended: a, which alone has the writes, fails again as soon as the others know
// of them.
TEST(SimRestored, A13_a_majority_that_ends_below_a_committed_entry_waits_for_who_has_it) {
  cluster.form(3);
  SimHost& a = *cluster.leader();
  std::vector<SimHost*> others;
  for (auto& [number, host] : cluster.hosts()) {
    if (host.get() != &a) others.push_back(host.get());
  }
  SimHost& b = *others[0];
  SimHost& c = *others[1];
  c.take_snapshot();
  b.end(SimHost::End::kPowerLoss, false);
  CHECK(cluster.write(20));
  const Index committed = a.process()->core().commit_index();
  c.restore();
  // Host a no longer leads, and is not elected with a disk that hangs. So it reports what is committed, but
  // sends no entry.
  cluster.run_for(3 * kSecond);
  a.hang_disk(600 * kSecond);
  for (SimHost* host : {&b, &c}) host->start();
  CHECK(cluster.run_until([&] { return b.process()->core().heard_commit().entry.index >= committed; }));
  cluster.run_for(20 * kMillisecond);
  a.end(SimHost::End::kPowerLoss, false);
  CHECK(b.process()->core().last().index < committed);
  for (int generation = 0; generation < 2; generation++) {
    CHECK_FALSE(cluster.write(1, 100, 30 * kSecond));
    NodeStatus status;
    b.process()->member()->fill(status);
    STRCMP_CONTAINS("this node is behind", status.warning.c_str());
    CHECK(status.lacks_entries);
    cluster.restart(b);  // after a restart, too
    cluster.restart(c);
  }
  a.hang_disk(0);
  a.start();
  CHECK(cluster.write(5));
  CHECK(cluster.settle());
  check_acked_writes();
}

TEST(SimRestored, A13_a_leader_that_connected_before_it_knew_of_the_lost_start_tells_of_it) {
  cluster.form(3);
  SimHost& leader = *cluster.leader();
  SimHost& host = cluster.follower();
  SimHost& next = cluster.host(6 - leader.number() - host.number());
  host.take_snapshot();
  cluster.restart(host);
  CHECK(cluster.write(10));
  cluster.run_for(2 * kSecond);
  // `next` restarts, so it knows the number of the lost start but not its nonce, and accepts the restored process.
  cluster.world.network.cut(leader.number(), host.number());
  cluster.world.network.clog(leader.number(), next.number(), 150 * kMillisecond);
  host.restore();
  next.replace_process(false);
  host.start();
  cluster.run_for(3 * kSecond);
  leader.process()->hand_over();
  CHECK(cluster.run_until([&] { return host.identity.boot_counter == 3; }));
  LONGS_EQUAL(1, cluster.world.counters[Count::kRestoresDetected]);
  cluster.world.network.heal();
  CHECK(cluster.write(10));
  CHECK(cluster.settle());
  check_acked_writes();
}
