// The seven rules of `dqlite-run --single` (raft/locks/README.md). LockChecker judges each scenario as well.
#include "tests/sim/lock_scenario.h"

TEST_GROUP_BASE(SimLocks, LockScenario){};

// --- rule 1 ---

TEST(SimLocks, replaced_program_cannot_write_create_or_drop) {
  SimLauncher& holder = holder_on(leader, {.write_interval = 0});
  const SimLauncher& waiter = waiter_on(followers[0], {.write_interval = 0});
  leader->process()->drop(1, false, kSecond, holder.fence());
  holder.pause();
  await_start(waiter);
  CHECK(holder.runs_program());
  LONGS_EQUAL(1, counters[Count::kFencedCommitted]);

  leader->process()->write(1, 0, holder.fence());  // creates the dropped database
  leader->process()->write(2, 0, holder.fence());
  followers[1]->process()->write_anywhere(0, kSecond, holder.fence());
  followers[1]->process()->drop(2, false, kSecond, holder.fence());
  cluster.run_for(kSecond);
  LONGS_EQUAL(4, counters[Count::kFencedRefused]);

  followers[1]->process()->write_anywhere(0, kSecond, waiter.fence());
  cluster.run_for(kSecond);
  LONGS_EQUAL(2, counters[Count::kFencedCommitted]);
  CHECK(cluster.write(1));  // without a fence
}

TEST(SimLocks, write_that_is_sent_again_is_checked_again) {
  SimLauncher& holder = holder_on(followers[0], {.write_interval = 0});
  const SimLauncher& waiter = waiter_on(followers[1], {.write_interval = 0});
  holder.pause();
  cluster.isolate(holder.host());
  cluster.run_for(3 * kSecond);
  holder.host().process()->write_anywhere(0, 3 * kPeriod, holder.fence());
  await_start(waiter);

  network.heal();
  CHECK(cluster.run_until([this] { return counters[Count::kFencedRefused] == 1; }));
}

TEST(SimLocks, lock_of_a_connection_outlives_a_leader_and_fences_its_former_holder) {
  const LauncherPlan plan{.name = "sql.jobs", .write_interval = 0};
  SimLauncher& holder = holder_on(followers[0], plan);
  const SimLauncher& waiter = waiter_on(followers[1], plan);
  leader->process()->hand_over();
  cluster.run_for(2 * kPeriod);
  CHECK(holder.runs_program() && !waiter.runs_program());

  holder.pause();
  await_start(waiter);
  holder.host().process()->write_anywhere(0, kSecond, holder.fence());
  waiter.host().process()->write_anywhere(0, kSecond, waiter.fence());
  cluster.run_for(kSecond);
  LONGS_EQUAL(1, counters[Count::kFencedRefused]);
  LONGS_EQUAL(1, counters[Count::kFencedCommitted]);
}

// --- rule 2 ---

TEST(SimLocks, uncommitted_grant_fences_a_write) {
  SimLauncher& holder = holder_on(leader, {.write_interval = 0});
  const SimLauncher& waiter = waiter_on(followers[0], {.write_interval = 0});
  append_next_grant(holder);

  leader->process()->write(1, 0, holder.fence());
  await_start(waiter);
  LONGS_EQUAL(1, counters[Count::kFencedRefused]);
}

TEST(SimLocks, uncommitted_grant_refuses_a_renewal) {
  SimLauncher& holder = holder_on(leader);
  waiter_on(followers[0]);
  append_next_grant(holder);

  const LockAnswer answer = ask(leader, request_of(holder, LockRequest::Action::kClaim));
  CHECK(answer.lock.fence.epoch > holder.fence().epoch);
  CHECK(leader->process()->core().commit_index() >= answer.lock.fence.epoch);
}

// --- rule 3 ---

TEST(SimLocks, deposed_leader_confirms_no_renewal) {
  const SimLauncher& holder = holder_on(leader);
  const SimLauncher& waiter = waiter_on(followers[0]);
  leader->process()->starve(3 * kPeriod);  // so that it does not step down
  cluster.isolate(*leader);

  await_start(waiter);
  CHECK(leader->process()->leads());
  CHECK_FALSE(holder.runs_program());
}

// --- rule 4 ---

TEST(SimLocks, new_leader_waits_a_full_period) {
  holder_on(leader, {.shutdown_time = kIgnoresSigterm});
  const SimLauncher& waiter = waiter_on(followers[0]);
  cluster.isolate(*leader);

  const Micros takeover = await_start(waiter);
  CHECK(takeover > kPeriod && takeover < kPeriod + 3 * kSecond);
}

TEST(SimLocks, program_outlives_elections_and_restarts_of_nodes) {
  const SimLauncher& holder = holder_on(followers[0]);
  waiter_on(followers[1]);
  leader->process()->hand_over();
  cluster.run_for(kPeriod);

  for (const auto& [number, host] : cluster.hosts()) {
    host->process()->make_checkpoint();
    cluster.restart(*host);
    cluster.run_for(kPeriod);
  }
  for (const auto& [number, host] : cluster.hosts()) cluster.restart(*host);
  cluster.run_for(2 * kPeriod);
  CHECK(holder.runs_program());
  LONGS_EQUAL(1, counters[Count::kProgramsStarted]);
}

// --- rule 5 ---

TEST(SimLocks, late_confirmation_does_not_extend_the_period) {
  SimLauncher& holder = holder_on(followers[0], {.shutdown_time = kIgnoresSigterm});
  const SimLauncher& waiter = waiter_on(followers[1]);
  step_until([&] { return !holder.awaits_answer(); });
  step_until([&] { return holder.awaits_answer(); });
  holder.pause();
  cluster.run_for(3 * kSecond);
  cluster.isolate(holder.host());
  holder.resume();

  await_start(waiter);
  CHECK_FALSE(holder.runs_program());
}

TEST(SimLocks, margin_covers_a_slow_clock) {
  const SimLauncher& holder =
      holder_on(followers[0], {.clock_per_thousand = 910, .shutdown_time = kIgnoresSigterm});
  const SimLauncher& waiter = waiter_on(leader);
  cluster.isolate(holder.host());

  await_start(waiter);
  LONGS_EQUAL(1, counters[Count::kProgramsKilled]);
}

// --- rule 6 ---

TEST(SimLocks, program_starts_after_its_node_has_applied_the_grant) {
  SimLauncher& holder = holder_on(leader);
  const SimLauncher& waiter = waiter_on(followers[0]);
  waiter.host().hang_disk(5 * kSecond);
  cluster.run_for(kSecond);
  holder.exit_program();

  CHECK(await_start(waiter) > 3 * kSecond);
}

TEST(SimLocks, each_run_has_a_new_epoch) {
  SimLauncher& holder = holder_on(followers[0]);
  const Fence first = holder.fence();
  holder.exit_program();
  cluster.run_for(kSecond);

  CHECK(holder.runs_program());
  CHECK(holder.fence().epoch > first.epoch);
}

// --- rule 7 ---

TEST(SimLocks, late_release_does_not_free_the_successor) {
  SimLauncher& holder = holder_on(followers[0]);
  const SimLauncher& waiter = waiter_on(followers[1]);
  holder.pause();
  await_start(waiter);
  const Fence fence = waiter.fence();

  holder.resume();
  cluster.run_for(kPeriod);
  CHECK_FALSE(holder.runs_program());
  CHECK(waiter.runs_program() && waiter.fence() == fence);
}

TEST(SimLocks, switchover_waits_for_a_slow_shutdown) {
  const SimLauncher& holder = holder_on(leader, {.shutdown_time = 2 * kPeriod});
  waiter_on(followers[0]);
  const SimLauncher& chosen = waiter_on(followers[1]);
  LockRequest order = request_of(holder, LockRequest::Action::kSwitchover);
  order.successor = chosen.host().identity.node_id;
  CHECK(ask(followers[0], order).status.is_ok());
  cluster.run_for(kSecond);
  leader->process()->hand_over();  // the next leader learns of the successor from the release

  const Micros waited = await_start(chosen);
  CHECK(waited > 2 * kPeriod - 2 * kSecond && waited < 2 * kPeriod);
  LONGS_EQUAL(2, counters[Count::kProgramsStarted]);
  LONGS_EQUAL(0, counters[Count::kFencedRefused]);
}

TEST(SimLocks, program_leaves_a_full_disk_when_a_successor_waits) {
  const SimLauncher& holder = holder_on(followers[0]);
  followers[0]->fill_disk();
  cluster.run_for(2 * kPeriod);
  CHECK(holder.runs_program());

  await_start(launch(followers[1], {}));
  LONGS_EQUAL(1, counters[Count::kSwitchovers]);
  LONGS_EQUAL(2, counters[Count::kProgramsStarted]);
}

TEST(SimLocks, exit_frees_the_lock_at_once) {
  SimLauncher& holder = holder_on(followers[0]);
  const SimLauncher& waiter = waiter_on(followers[1]);
  holder.exit_program();

  CHECK(await_start(waiter) < 500 * kMillisecond);
}

// --- restarts ---

TEST(SimLocks, program_returns_to_its_machine_in_any_order_of_starts) {
  const SimLauncher& holder = launch_everywhere();
  std::vector<size_t> order{0, 1, 2};
  do {
    stop_all();
    for (const size_t each : order) boot(*launchers[each], 3 * kSecond);
    CHECK(holder.runs_program());
  } while (std::ranges::next_permutation(order).found);
  LONGS_EQUAL(7, counters[Count::kProgramsStarted]);
}

TEST(SimLocks, program_returns_to_its_machine_after_a_power_failure) {
  const SimLauncher& holder = launch_everywhere();
  cut_power();
  for (const size_t each : {2, 1, 0}) boot(*launchers[each], kSecond);
  await_start(holder);
}

TEST(SimLocks, release_without_a_majority_is_repeated_after_the_restart) {
  SimLauncher& holder = launch_everywhere();
  for (SimHost* follower : followers) follower->pause();
  cluster.run_for(kSecond);
  holder.stop();
  cluster.run_for(kPeriod);
  cut_power();

  for (SimHost* follower : followers) follower->resume();
  for (const size_t each : {2, 1, 0}) boot(*launchers[each], kSecond);
  CHECK(await_start(holder) < 2 * kSecond);
}

TEST(SimLocks, grant_without_a_start_does_not_make_a_previous_holder) {
  SimLauncher& holder = launch_everywhere();
  launchers[1]->pause();
  holder.stop();
  cluster.run_for(kSecond);
  LONGS_EQUAL(followers[0]->identity.node_id, leader->process()->core().configuration().locks.at(0).member);

  cut_power();
  for (const size_t each : {2, 1, 0}) boot(*launchers[each], kSecond);
  await_start(holder);
}

TEST(SimLocks, previous_holder_that_stays_down_is_awaited_briefly) {
  launch_everywhere();
  stop_all();
  boot(*launchers[1], kSecond);
  boot(*launchers[2]);
  CHECK(await_start(*launchers[1]) < kPeriod - kSecond);
}

TEST(SimLocks, new_leader_does_not_await_a_launcher_that_was_just_stopped) {
  launch_everywhere();
  for (const auto& launcher : launchers) launcher->stop();
  cluster.run_for(kSecond);
  leader->process()->hand_over();
  cluster.run_for(kSecond);

  launchers[1]->start();
  CHECK(await_start(*launchers[1]) < kSecond);
}

TEST(SimLocks, stop_of_one_launcher_after_a_restart_moves_the_program_at_once) {
  SimLauncher& holder = launch_everywhere();
  stop_all();
  for (const size_t each : {1, 0}) boot(*launchers[each]);
  await_start(holder);

  holder.stop();
  CHECK(await_start(*launchers[1]) < kSecond);
}

// --- the cluster ---

TEST(SimLocks, idle_holder_appends_nothing) {
  const SimLauncher& holder = holder_on(followers[0], {.write_interval = 0});
  waiter_on(followers[1]);
  const Index last = leader->process()->core().last().index;

  cluster.run_for(3 * kPeriod);
  CHECK(holder.runs_program());
  LONGS_EQUAL(last, leader->process()->core().last().index);
}

TEST(SimLocks, program_runs_nowhere_without_a_majority) {
  const SimLauncher& holder = holder_on(leader);
  for (SimHost* follower : followers) follower->pause();
  cluster.run_for(kPeriod);
  CHECK_FALSE(holder.runs_program());

  followers[0]->resume();
  await_start(holder);
}

TEST(SimLocks, lock_of_a_removed_member_expires) {
  holder_on(followers[0], {.shutdown_time = kIgnoresSigterm});
  const SimLauncher& waiter = waiter_on(leader);
  const NodeId removed = followers[0]->identity.node_id;
  CHECK(leader->process()->change([removed](Core& core) { return core.remove_member(removed); }).is_ok());

  CHECK(await_start(waiter) > kPeriod - kSecond);
}

TEST(SimLocks, holder_reaches_a_joiner_by_snapshot) {
  const SimLauncher& holder = holder_on(leader);
  CHECK(cluster.run_until([&] {
    leader->process()->make_checkpoint();
    return leader->process()->core().log_start().index > holder.fence().epoch;
  }));

  const SimHost& joiner = cluster.add_host();
  CHECK(cluster.run_until([this] { return counters[Count::kSnapshotsInstalled] > 0; }));
  cluster.run_for(kSecond);
  CHECK(joiner.process()->core().committed_configuration().is_current(holder.fence()));
}

TEST(SimLocks, older_member_keeps_launchers_waiting) {
  followers[1]->change_version(kFeatureLevelSubdirectories);
  followers[1]->start();
  cluster.run_for(5 * kSecond);  // until the leader has accepted the new process
  const SimLauncher& waiter = waiter_on(followers[0]);
  const LockAnswer answer = ask(followers[0], {LockRequest::Action::kClaim, "other", {0, 1}, 0, 1000});
  STRCMP_CONTAINS("older version", answer.status.message().c_str());

  followers[1]->change_version(kFeatureLevelLocks);
  followers[1]->start();
  await_start(waiter);
}

TEST(SimLocks, member_that_is_down_for_its_upgrade_causes_no_final_refusal) {
  followers[1]->change_version(kFeatureLevelSubdirectories);
  followers[1]->start();
  cluster.run_for(5 * kSecond);
  followers[1]->change_version(kFeatureLevelLocks);
  for (SimHost* host : {leader, followers[0]}) cluster.restart(*host);
  cluster.run_for(5 * kSecond);

  const LockAnswer answer = ask(cluster.leader(), {LockRequest::Action::kClaim, "other", {0, 1}, 0, 1000});
  CHECK(failure_class(answer.status.code()) == dqlite::FailureClass::kTemporary);
  STRCMP_CONTAINS("last ran an older version", answer.status.message().c_str());
}

TEST(SimLocks, too_many_locks_cause_no_final_refusal) {
  LockRequest claim{LockRequest::Action::kClaim, "", {0, 1}, 0, 600000};
  holder_on(followers[0]);
  for (size_t i = 1; i < LockArbiter::kMaxLocks; i++) {
    claim.name = std::to_string(i);
    CHECK(ask(followers[0], claim).status.is_ok());
  }
  claim.name = "more";
  CHECK(ask(followers[0], claim).status.code() == dqlite::Code::kBusy);
}

TEST(SimLocks, forced_recovery_frees_the_locks) {
  SimHost& survivor = *followers[0];
  const SimLauncher& holder = holder_on(leader, {.takeover_ms = 600000, .write_interval = 0});
  const SimLauncher& waiter = waiter_on(&survivor);
  launchers.front()->kill(0);
  for (SimHost* lost : {leader, followers[1]}) lost->end(SimHost::End::kPowerLoss, false);
  cluster.run_for(kPeriod);

  const auto recover = [&survivor](Core& core) {
    return core.force_new_cluster(survivor.identity.instance, survivor.address, kFeatureLevelLocks);
  };
  CHECK(survivor.process()->change(recover).is_ok());
  CHECK(await_start(waiter) < 3 * kSecond);

  survivor.process()->write_anywhere(0, kSecond, holder.fence());
  cluster.run_for(kSecond);
  LONGS_EQUAL(1, counters[Count::kFencedRefused]);
}

// --- health checks ---

TEST(SimLocks, hung_program_moves_only_with_a_health_check) {
  SimLauncher& unchecked = holder_on(leader, {.write_interval = 0});
  SimLauncher& checked =
      waiter_on(followers[0], {.write_interval = 0, .health = dqlite::launcher::HealthLimits()});
  unchecked.hang_program();
  cluster.run_for(200 * kSecond);
  CHECK(unchecked.runs_program());

  unchecked.exit_program();
  await_start(checked);
  cluster.run_for(kSecond);
  checked.hang_program();
  cluster.run_for(29 * kSecond);
  CHECK(checked.runs_program());
  cluster.run_for(3 * kSecond);
  CHECK(unchecked.serves());
}

TEST(SimLocks, program_that_fails_everywhere_visits_the_machines_ever_more_slowly) {
  const LauncherPlan plan{.write_interval = 0,
                          .health = {{std::chrono::seconds(2), std::chrono::seconds(0)}}};
  SimLauncher& holder = holder_on(leader, plan);
  for (SimHost* follower : followers) waiter_on(follower, plan);
  for (const auto& launcher : launchers) launcher->is_program_broken = true;
  holder.hang_program();

  // The runs take 2, 4, 8, 16, 32 and 64 seconds.
  cluster.run_for(120 * kSecond);
  LONGS_EQUAL(5, counters[Count::kProgramsUnhealthy]);
  for (const auto& launcher : launchers) CHECK(launcher->fence().is_set());
}
