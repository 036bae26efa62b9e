// What the cluster remembers of a service (raft/locks/service_memory.h), and which waiter it prefers.
#include "tests/sim/lock_scenario.h"

TEST_GROUP_BASE(SimServices, LockScenario) {
  using Service = dqlite::codec::RunReport::Service;
  static constexpr Micros kDownTime = 45 * kSecond;

  const LauncherPlan unit{.write_interval = 0, .is_unit = true};

  // Returns the holder, which is the first of `launchers`.
  SimLauncher& start_service() {
    SimLauncher& holder = holder_on(leader, unit);
    for (SimHost* follower : followers) waiter_on(follower, unit);
    return holder;
  }
  dqlite::codec::LockView view() {
    const LockAnswer answer = ask(cluster.await_leader(), {.name = unit.name});
    CHECK_TEXT(answer.status.is_ok(), answer.status.message().c_str());
    return answer.lock;
  }
  void expect(Service expected) {
    LONGS_EQUAL(static_cast<int>(expected), static_cast<int>(view().report.service));
  }
  void expect_for(Micros time, const std::function<bool(Service)>& holds) {
    for (const Micros end = timeline.now() + time; timeline.now() < end; cluster.run_for(kSecond / 3))
      CHECK(holds(view().report.service));
  }
  void expect_failing_for(Micros time) {
    expect_for(time, [](Service service) { return service == Service::kFailing; });
  }
  void expect_no_alarm_for(Micros time) {
    expect_for(time, [](Service service) { return service != Service::kFailing; });
  }
  void set_exits(std::optional<Micros> after) {
    for (const auto& launcher : launchers) launcher->exits_after = after;
  }
  void stop_service() {
    for (const auto& launcher : launchers) launcher->stop();
    cluster.run_for(2 * kSecond);
  }
  void replace_leader() {
    SimHost& old = *cluster.await_leader();
    old.end(SimHost::End::kKill, false);
    cluster.await_leader();
    CHECK(old.start());
    cluster.run_for(2 * kSecond);
  }
  dqlite::Status forget() {
    return ask(followers[0], {LockRequest::Action::kForget, unit.name}).status;
  }
};

TEST(SimServices, a_program_that_crashes_on_each_machine_fails_until_a_run_lasts) {
  SimLauncher& holder = start_service();
  set_exits(5 * kSecond);
  holder.crash_program();
  expect_no_alarm_for(kDownTime - 2 * kSecond);
  cluster.run_for(3 * kSecond);
  expect_failing_for(30 * kSecond);
  STRCMP_CONTAINS("the program has failed on", view().report.problem.c_str());

  set_exits(std::nullopt);
  expect_failing_for(9 * kSecond);
  cluster.run_for(8 * kSecond);
  expect(Service::kServing);
}

TEST(SimServices, elections_do_not_hide_a_program_that_crashes) {
  SimLauncher& holder = start_service();
  set_exits(3 * kSecond);
  holder.crash_program();
  const Micros crashed_at = timeline.now();
  while (timeline.now() < crashed_at + 3 * kDownTime) {
    cluster.run_for(cluster.random.below(10 * kSecond));
    replace_leader();
    if (timeline.now() > crashed_at + kDownTime + 2 * kSecond) expect(Service::kFailing);
  }
}

TEST(SimServices, a_restart_of_all_launchers_does_not_hide_it_either) {
  SimLauncher& holder = start_service();
  set_exits(3 * kSecond);
  holder.crash_program();
  cluster.run_for(kDownTime);
  stop_service();
  for (const auto& launcher : launchers) launcher->start();
  cluster.run_for(kSecond);
  expect_failing_for(10 * kSecond);
}

TEST(SimServices, a_program_that_keeps_exiting_with_0_is_failing) {
  SimLauncher& only = holder_on(leader, unit);
  only.exits_after = kSecond;
  only.exits_with_0 = true;
  only.exit_program();
  cluster.run_for(kDownTime + 2 * kSecond);
  expect_failing_for(10 * kSecond);
}

TEST(SimServices, a_service_whose_launchers_are_killed_fails_until_it_is_forgotten) {
  start_service();
  CHECK_FALSE(forget().is_ok());
  for (const auto& launcher : launchers) launcher->kill(0);
  cluster.run_for(kDownTime + kSecond);
  replace_leader();
  expect(Service::kFailing);
  STRCMP_CONTAINS("no launcher runs", view().report.problem.c_str());

  CHECK(forget().is_ok());
  cluster.run_for(2 * kSecond);
  replace_leader();
  expect(Service::kUnknown);
}

TEST(SimServices, a_stopped_service_stays_stopped_and_starts_without_an_alarm) {
  start_service();
  stop_service();
  cluster.run_for(2 * kDownTime);
  for (const auto& [number, host] : cluster.hosts()) {
    cluster.restart(*host);
    cluster.run_for(5 * kSecond);
  }
  expect(Service::kStopped);

  // A new leader may first wait for the launcher of the last run.
  launchers[1]->start();
  expect_no_alarm_for(kDownTime);
  expect(Service::kServing);
}

TEST(SimServices, a_leader_that_has_just_started_learns_of_a_service_from_the_others) {
  start_service();
  for (const auto& launcher : launchers) launcher->kill(0);
  cluster.run_for(kDownTime);

  bool has_led_again = false;
  for (int round = 0; round < 20; round++) {
    SimHost* old = cluster.await_leader();
    cluster.restart(*old);
    has_led_again |= cluster.await_leader() == old;
    cluster.run_for(3 * kSecond);
    expect(Service::kFailing);
  }
  CHECK(has_led_again);
}

TEST(SimServices, restarts_and_a_failover_raise_no_alarm) {
  start_service();
  for (const auto& launcher : launchers) {
    launcher->stop();
    expect_no_alarm_for(3 * kSecond);
    launcher->start();
    expect_no_alarm_for(3 * kSecond);
  }

  for (const auto& launcher : launchers) {
    if (launcher->runs_program()) launcher->kill(0);
  }
  replace_leader();
  expect_no_alarm_for(2 * kDownTime);
  expect(Service::kServing);
}

TEST(SimServices, the_status_of_the_leader_lacks_a_waiter_as_soon_as_its_release_is_answered) {
  holder_on(leader, unit);
  LockRequest request{LockRequest::Action::kClaim, unit.name, {0, 99}, 0, unit.takeover_ms};
  for (const size_t waiters : {1, 0}) {
    CHECK(ask(followers[0], request).status.is_ok());
    NodeStatus status;
    leader->process()->member()->fill(status);
    LONGS_EQUAL(waiters, status.locks.at(0).view.waiters.size());
    request.action = LockRequest::Action::kRelease;
  }
}

TEST(SimServices, a_job_is_forgotten) {
  holder_on(leader).kill(0);
  cluster.run_for(2 * kDownTime);
  NodeStatus status;
  leader->process()->member()->fill(status);
  CHECK(status.locks.empty());
}

TEST(SimServices, a_fit_waiter_comes_first_unless_a_switchover_names_another) {
  SimLauncher& holder = start_service();
  launchers[1]->obstacle = "its program is missing";
  cluster.run_for(kSecond);
  holder.stop();
  await_start(*launchers[2]);
  CHECK_FALSE(launchers[1]->fence().is_set());

  holder.start();
  cluster.run_for(kSecond);
  LockRequest order = request_of(*launchers[2], LockRequest::Action::kSwitchover);
  order.successor = followers[0]->identity.node_id;
  CHECK(ask(leader, order).status.is_ok());
  await_start(*launchers[1]);
}

TEST(SimServices, a_failed_run_counts_against_its_machine_until_a_run_is_stable) {
  start_service().crash_program();
  cluster.run_for(20 * kSecond);
  replace_leader();
  cluster.run_for(9 * 60 * kSecond);
  STRCMP_EQUAL("", view().waiters.at(0).obstacle.c_str());
  STRCMP_CONTAINS("last run", view().waiters.at(1).obstacle.c_str());

  cluster.run_for(70 * kSecond);
  STRCMP_EQUAL("", view().waiters.at(1).obstacle.c_str());
}
