// The read leases (raft/reads/README.md) in the interleavings that random faults rarely produce. Each scenario brings a holder
// and a COMMIT into conflict, and the FreshnessChecker judges the result.
#include "tests/sim/read_scenario.h"
#include "tests/sim/sim_lease_client.h"

TEST_GROUP_BASE(SimFreshReads,
                ReadScenario){void write_for(Micros duration){const uint64_t acked = cluster.acked();
cluster.begin_load(5 * kMillisecond);
cluster.run_for(duration);
cluster.stop_load();
CHECK(cluster.acked() > acked);
}
// A new leader proposes no transaction while older leases last, but a forwarded command is committed at once.
void forward_and_write_for(Micros duration) {
  cluster.elected()->process()->write_anywhere(0, kSecond);
  write_for(duration);
}
void remove_reader() {
  cluster.elected()->process()->change_members({MemberAction::kRemove, reader->identity.node_id, ""},
                                               5 * kSecond);
  step_until([this] {
    SimHost* leads = cluster.elected();
    return leads != nullptr &&
           core_of(leads).committed_configuration().find(reader->identity.node_id) == nullptr;
  });
}
}
;

TEST(SimFreshReads, a_healthy_cluster_needs_no_barrier_and_no_timeout) {
  form(3);
  for (SimHost* host : {leader, reader, other}) take_lease(host);
  cluster.run_for(100 * kMillisecond);
  const uint64_t barriers = counters[Count::kBarrierReads];

  for (int round = 0; round < 10; round++) {
    SimLeaseClient::begin(*reader, {});
    write_for(100 * kMillisecond);
  }

  LONGS_EQUAL(barriers, counters[Count::kBarrierReads]);
  LONGS_EQUAL(0, counters[Count::kCommitsTimedOut]);
  CHECK(counters[Count::kEarlyCommits] > 0 && counters[Count::kLeasedAcked] > 0);
}

// The leader takes the index, then commits an entry, and only then confirms the round.
TEST(SimFreshReads, F1_a_commit_during_the_round_of_a_grant_waits_for_the_new_holder) {
  form(3);
  reader->hang_disk(200 * kMillisecond);
  network.clog(leader->number(), reader->number(), 100 * kMillisecond);
  network.clog(other->number(), leader->number(), 40 * kMillisecond);
  leader->process()->write(0, 10);
  cluster.run_for(10 * kMillisecond);

  network.clog(other->number(), leader->number(), 60 * kMillisecond);
  take_lease(reader);
  CHECK(leader->process()->reads().has_waiting_commits());
}

TEST(SimFreshReads, F2_a_grant_that_arrives_late_ends_on_time) {
  form(3);
  network.clog(leader->number(), reader->number(), 300 * kMillisecond);
  reader->process()->reads().read();
  cluster.run_for(20 * kMillisecond);
  network.cut_one_way(reader->number(), leader->number());
  step_until([this] { return has_lease(reader); });

  cluster.isolate(*reader);
  write_for(kSecond);
}

TEST(SimFreshReads, F2_the_margin_covers_a_slow_holder_and_a_fast_leader) {
  add_a_fast_leader_and_slow_followers();
  form(3);
  LONGS_EQUAL(1, leader->number());
  take_lease(reader);

  cluster.isolate(*reader);
  write_for(kSecond);
}

TEST(SimFreshReads, F3_a_lease_begins_when_the_index_of_its_grant_is_applied) {
  form(3);
  reader->hang_disk(100 * kMillisecond);
  write_for(20 * kMillisecond);

  take_lease(reader);
}

TEST(SimFreshReads, F4_commits_wait_for_a_paused_holder_only_once) {
  form(3);
  take_lease(reader);
  reader->pause();
  write_for(kSecond);

  const uint64_t timed_out = counters[Count::kCommitsTimedOut];
  write_for(kSecond);
  LONGS_EQUAL(timed_out, counters[Count::kCommitsTimedOut]);
}

TEST(SimFreshReads, F4_the_commit_of_a_follower_waits_for_a_holder_that_is_cut_off) {
  form(3);
  take_lease(reader);
  cluster.isolate(*reader);

  SimLeaseClient::begin(*other, {});
  step_until([this] { return counters[Count::kLeasedAcked] == 1; });
  step_until([this] { return !other->process()->reads().has_waiting_commits(); });
  CHECK_FALSE(has_lease(reader));
}

TEST(SimFreshReads, F5_an_idle_member_voids_its_lease_before_it_returns_it) {
  form(3);
  reader->process()->reads().read();
  cluster.run_for(micros_of(LeaseHolder::kReadIdleTime) - 200 * kMillisecond);
  CHECK(has_lease(reader));

  write_for(400 * kMillisecond);
  CHECK_FALSE(has_lease(reader));
  LONGS_EQUAL(1, counters[Count::kIdleLeasesReturned]);
}

TEST(SimFreshReads, a_lease_and_the_idle_time_run_during_a_suspend) {
  form(3);
  reader->process()->reads().read();
  step_until([this] { return has_lease(reader); });

  cluster.suspend(micros_of(LeaseHolder::kReadIdleTime) - kSecond);
  CHECK_FALSE(has_lease(reader));
  step_until([this] { return has_lease(reader); });

  write_for(2 * kSecond);
  LONGS_EQUAL(1, counters[Count::kIdleLeasesReturned]);
}

TEST(SimFreshReads, F5_a_clean_stop_delays_no_commit) {
  form(3);
  take_lease(reader);
  reader->stop_in_order();
  write_for(200 * kMillisecond);

  CHECK_FALSE(reader->is_up());
  step_until([this] { return !leader->process()->reads().has_waiting_commits(); });
  LONGS_EQUAL(0, counters[Count::kCommitsTimedOut]);
}

// The request for a lease is lost, so the new leader first hears a report that does not register the holder.
TEST(SimFreshReads, F5_a_lease_ends_before_the_first_report_to_a_new_leader) {
  form(3);
  take_lease(reader);
  network.cut_one_way(reader->number(), other->number());
  transfer_to(other);
  cluster.run_for(20 * kMillisecond);

  network.heal();
  forward_and_write_for(200 * kMillisecond);
}

TEST(SimFreshReads, F6_a_transfer_waits_for_a_holder_that_is_cut_off) {
  form(3);
  take_lease(reader);
  cluster.isolate(*reader);
  transfer_to(other);

  CHECK(has_lease(reader));
  forward_and_write_for(kSecond);
}

TEST(SimFreshReads, F6_a_new_leader_waits_for_the_lease_of_the_deposed_one) {
  form(3);
  take_lease(leader);
  cluster.isolate(*leader);

  elect_while_the_leader_has_its_lease({reader, other});
  forward_and_write_for(kSecond);
}

TEST(SimFreshReads, F6_a_restarted_voter_may_have_confirmed_a_lease) {
  form(3);
  network.cut(leader->number(), other->number());
  cluster.run_for(kSecond);
  take_lease(leader);
  cluster.isolate(*leader);
  reader->replace_process(false);
  cluster.run_for(20 * kMillisecond);

  elect_while_the_leader_has_its_lease({reader, other});
  forward_and_write_for(kSecond);
}

TEST(SimFreshReads, F7_a_holder_is_removed_after_its_lease) {
  form(4);
  take_lease(reader);
  cluster.isolate(*reader);

  remove_reader();
  transfer_to(other);
  write_for(kSecond);
}

TEST(SimFreshReads, F7_a_new_leader_removes_no_holder_of_an_older_lease) {
  form(4);
  take_lease(reader);
  cluster.isolate(*reader);
  transfer_to(other);

  remove_reader();
  transfer_to(leader);
  write_for(kSecond);
}

TEST(SimFreshReads, F7_a_member_that_keeps_reading_can_be_removed) {
  form(4);
  take_lease(reader);

  remove_reader();
  CHECK_FALSE(has_lease(reader));
}

TEST(SimFreshReads, F8_the_last_member_applies_the_commits_of_the_others_before_it_needs_no_lease) {
  form(3);
  const auto remove = [](SimHost* host) {
    host->process()->change_members({MemberAction::kRemove, host->identity.node_id, ""}, 10 * kSecond);
  };
  remove(other);
  CHECK(cluster.run_until([this] { return core_of(reader).committed_configuration().members.size() == 2; }));

  reader->plan.apply = 300 * kMillisecond;
  cluster.begin_load(5 * kMillisecond);
  remove(leader);
  CHECK(cluster.run_until([this] { return has_lease(reader); }));
}

// The third voter confirms the leader's rounds without storing the entry, and the leader does not hear that the holder has it.
TEST(SimFreshReads, F9_a_lease_includes_an_entry_that_only_a_follower_has_committed) {
  form(3);
  take_lease(leader);
  take_lease(reader);
  other->hang_disk(2 * kSecond);
  network.cut_one_way(reader->number(), leader->number());
  leader->process()->write(0, 10);
  cluster.run_for(50 * kMillisecond);
  CHECK(core_of(reader).commit_index() > core_of(leader).commit_index());

  reader->process()->reads().commit_unchanged();
  cluster.run_for(kSecond);
  LONGS_EQUAL(1, counters[Count::kCommitsTimedOut]);
}

TEST(SimFreshReads, F9_two_of_five_voters_commit_nothing) {
  form(5);
  take_lease(reader);
  cut_off_leader_and_reader();
  leader->process()->write(0, 10);

  CHECK(cluster.run_until([this] { return cluster.leader() != leader && cluster.leader() != nullptr; }));
  CHECK(cluster.write(3));
}

TEST(SimFreshReads, G71_the_commit_of_a_follower_waits_until_the_leader_has_applied_it) {
  form(3);
  take_lease(reader);
  leader->plan.apply = 50 * kMillisecond;

  for (uint64_t count = 1; count <= 5; count++) {
    SimLeaseClient::begin(*reader, {});
    step_until([&] { return counters[Count::kLeasedAcked] == count; });
    step_until([this] { return !reader->process()->reads().has_waiting_commits(); });
  }
  CHECK(counters[Count::kEarlyCommits] > 0);
}

TEST(SimFreshReads, G46_a_deposed_leader_grants_no_write_lock) {
  form(5);
  cut_off_leader_and_reader();

  bool has_run = false;
  const auto client = SimLeaseClient::begin(*reader, {.timeout = 2 * kSecond});
  client->before_commit = [&has_run] { has_run = true; };
  CHECK(cluster.run_until([&] { return client->outcome().has_value(); }));
  CHECK_FALSE(has_run);
}

TEST(SimFreshReads, a_stale_lease_is_found) {
  InvariantChecker checker(cluster.world.trace);
  FreshnessChecker freshness(checker, cluster.world.timeline);
  freshness.note_lease(1, kSecond, 7);
  freshness.commit_returned(7);
  STRCMP_EQUAL("", checker.violation().c_str());

  freshness.commit_returned(8);
  STRCMP_CONTAINS("freshness", checker.violation().c_str());
}
