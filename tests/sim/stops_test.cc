// Clean stops (raft/node/leaving.h): a scenario for each rule, and seeded stops of any subset of the machines.
// clang-format off
#include <cstdlib>

#include "tests/sim/stop_cluster.h"

#include <CppUTest/TestHarness.h>
// clang-format on

namespace dqlite::raft::sim {
namespace {

using Machines = StopCluster::Machines;

// One seed: some machines stop, one may crash meanwhile, some return, and then all do.
class SeededStop {
 public:
  explicit SeededStop(uint64_t seed) : cluster_(seed) {}

  std::string run() {
    prepare();
    stop_some();
    check_stop();
    restart();
    return cluster_.violation();
  }

 private:
  void require(bool holds, const std::string& rule) {
    if (!holds) cluster_.world.checker.fail(rule + ": " + cluster_.describe());
  }
  int any_machine() { return 1 + static_cast<int>(random_.below(static_cast<uint64_t>(count_))); }

  void prepare() {
    cluster_.plan.disk = random_.below(3) == 0 ? 5 * kMillisecond : 500;
    cluster_.grow(count_);
    if (random_.below(3) == 0)
      cluster_.world.network.set_plan({.delay = 10 * kMillisecond, .jitter = 10 * kMillisecond});
    if (random_.below(2) == 0) cluster_.leader()->process()->hand_over();
    cluster_.run_for(kSecond);

    const int first = any_machine();
    const LauncherPlan program{.shutdown_time = random_.below(2) == 0 ? 50 * kMillisecond : 2 * kSecond};
    for (int i = 0; has_locks_ && i < count_; i++) cluster_.launch(1 + (first + i) % count_, program);
    cluster_.begin_load(30 * kMillisecond);
  }

  void stop_some() {
    const bool stops_all = random_.below(5) == 0;
    for (int number = 1; number <= count_; number++) {
      if (!stops_all && random_.below(number <= 3 ? 3 : 2) == 0) continue;
      gone_.insert(number);
      cluster_.stop_after(random_.below(spread_), number);
    }

    if (has_crash_) {
      const int victim = *gone_.insert(any_machine()).first;
      cluster_.run_for(random_.below(spread_ + 300 * kMillisecond));
      cluster_.crash(victim);
    }
    took_ = cluster_.await_exits(gone_);
    cluster_.run_for(spread_);
    cluster_.stop_load();
  }

  void check_stop() {
    const int staying = count_ - static_cast<int>(gone_.size());
    const bool has_old_majority = std::ranges::count_if(gone_, [](int number) { return number <= 3; }) <= 1;
    const bool must_serve = has_old_majority || (staying >= 2 && !has_crash_);
    if (must_serve) require(cluster_.write(3, 100, 10 * kSecond), "the machines that stay cannot write");
    if (has_crash_) return;

    if (must_serve && has_locks_)
      require(cluster_.run_until([this] { return cluster_.holder() != 0; }, 3 * kSecond), "no program runs");
    if (staying >= 3) {
      for (const int voter : cluster_.voters())
        require(!gone_.contains(voter), "a vote has left with its machine");
    }
    if (staying != 0 || spread_ > kTogether) return;

    if (cluster_.late_nodes(2 * kTogether) <= 1)
      require(!cluster_.have_votes_moved(), "a vote has moved although all machines stop");
    require(!cluster_.has_left_lock(), "the holder could not release its lock");
    require(took_ < (has_locks_ ? 5 : 2) * kSecond, "the stop of all machines is slow");
  }

  void restart() {
    for (const int number : gone_) {
      if (random_.below(2) == 0) cluster_.host(number).start();
    }
    cluster_.run_for(random_.below(3 * kSecond));
    for (const int number : gone_) {
      if (!cluster_.host(number).is_up()) cluster_.host(number).start();
    }

    require(cluster_.write(1), "the restarted cluster cannot write");
    if (const SimHost* leader = cluster_.leader())
      cluster_.world.checker.check_acked_are_there(leader->process()->state_machine().state().last.index);
  }

  static constexpr Micros kTogether = 30 * kMillisecond;
  static constexpr Micros kSpreads[] = {1, kTogether, 400 * kMillisecond, 4 * kSecond};

  StopCluster cluster_;
  Random& random_ = cluster_.random;
  const int count_ = 3 + static_cast<int>(random_.below(4));
  const Micros spread_ = kSpreads[random_.below(std::size(kSpreads))];
  const bool has_locks_ = random_.below(2) == 0;
  const bool has_crash_ = random_.below(3) == 0;
  Machines gone_;
  Micros took_ = 0;
};

}  // namespace

TEST_GROUP(StopSimulation){};

TEST(StopSimulation, any_machines_stop_together_or_staggered) {
  const char* given = std::getenv("DQLITE_SEEDS");
  const uint64_t seeds = 200 + (given == nullptr ? 0 : std::strtoull(given, nullptr, 10) / 20);

  std::string violations;
  for (uint64_t seed = 1; seed <= seeds; seed++) {
    const std::string violation = SeededStop(seed).run();
    if (!violation.empty()) violations += "\nseed " + std::to_string(seed) + ": " + violation;
  }
  CHECK_TEXT(violations.empty(), violations.c_str());
}

TEST_GROUP(SimStops) {
  static constexpr Micros kAtOnce = 100 * kMillisecond;
  static constexpr Micros kNever = 1000 * kSecond;

  StopCluster cluster{1};

  void teardown() override {
    STRCMP_EQUAL("", cluster.violation().c_str());
  }
  uint64_t count_of(Count count) {
    return cluster.world.counters[count];
  }
  // Returns when the leader knows that the member is leaving. Its process runs on, as during a flush of the archive.
  void announce(int number) {
    auto* member = const_cast<MemberRuntime*>(cluster.host(number).process()->member());
    member->prepare_stop(LeaveStep::kServe, Deadline::max(), std::make_shared<Completion<Status>>());
    cluster.run_for(300 * kMillisecond);
  }
  // Adds two standbys with a higher weight than the voters.
  void grow_with_weights() {
    cluster.grow(3);
    cluster.options.weight = 10;
    cluster.grow(5);
  }
};

// --- a leaving member is given nothing ---

TEST(SimStops, leaving_member_gets_no_leadership) {
  cluster.grow(3);
  const int favorite = cluster.find(cluster.host(1).process()->core().best_successor())->number();
  announce(favorite);
  cluster.host(1).process()->hand_over();
  cluster.run_for(kSecond);
  LONGS_EQUAL(favorite == 2 ? 3 : 2, cluster.await_leader()->number());
}

TEST(SimStops, leaving_member_does_not_replace_a_crashed_voter) {
  cluster.grow(5);
  announce(4);
  cluster.crash(3);
  CHECK(cluster.run_until([this] { return cluster.voters().size() > 3; }));
  CHECK(cluster.voters().contains(5));
}

TEST(SimStops, leaving_member_gets_no_lock) {
  cluster.grow(3);
  SimLauncher& first = cluster.launch(1);
  cluster.launch(2);
  cluster.launch(3);
  announce(2);
  first.stop();
  cluster.run_for(kSecond);
  LONGS_EQUAL(3, cluster.holder());
}

// --- votes ---

TEST(SimStops, old_machines_give_all_votes_to_the_new_ones_with_one_election) {
  cluster.grow(6);
  const uint64_t elections = count_of(Count::kElections);
  CHECK(cluster.stop_together({1, 2, 3}) < 500 * kMillisecond);
  CHECK(cluster.voters() == Machines({4, 5, 6}));
  LONGS_EQUAL(elections + 1, count_of(Count::kElections));
}

TEST(SimStops, needed_members_wait_for_a_standby_with_a_slow_disk) {
  cluster.grow(4);
  cluster.begin_load(30 * kMillisecond);
  cluster.host(4).hang_disk(4 * kSecond);
  cluster.run_for(kSecond);
  cluster.stop_together({2, 3});
  CHECK(cluster.voters().contains(4));
}

TEST(SimStops, leader_serves_until_the_other_votes_have_moved) {
  cluster.grow(5);
  cluster.stop_after(0, 2);
  cluster.stop_after(20 * kMillisecond, 1);
  CHECK(cluster.run_until([this] { return !cluster.host(1).process()->leads(); }));
  CHECK_FALSE(cluster.host(1).process()->core().configuration().is_voter(cluster.host(2).identity.node_id));
}

TEST(SimStops, last_guests_start_the_nodes_only_to_stop_them) {
  cluster.grow(6);
  for (int number = 1; number <= 3; number++) cluster.crash(number);
  for (int number = 1; number <= 3; number++) {
    cluster.host(number).start();
    cluster.stop_after(0, number);
    cluster.run_for(700 * kMillisecond);
  }
  cluster.await_exits({1, 2, 3});
  CHECK(cluster.write(1));
}

TEST(SimStops, no_vote_goes_to_a_higher_weight) {
  grow_with_weights();
  for (int number = 1; number <= 5; number++) cluster.stop_together({number});
  for (int number = 1; number <= 3; number++) cluster.host(number).start();
  CHECK(cluster.voters() == Machines({1, 2, 3}));
}

TEST(SimStops, member_with_remove_after_yields_to_any_weight) {
  cluster.options.replica.remove_after_ms = 600000;
  grow_with_weights();
  cluster.stop_together({1, 2});
  CHECK(cluster.voters() == Machines({3, 4, 5}));
}

TEST(SimStops, no_vote_moves_if_all_stop) {
  cluster.grow(6);
  for (int number = 1; number <= 6; number++) cluster.stop_after(number <= 3 ? 0 : 50 * kMillisecond, number);
  CHECK(cluster.await_exits({1, 2, 3, 4, 5, 6}) < 300 * kMillisecond);
  CHECK_FALSE(cluster.have_votes_moved());
}

TEST(SimStops, new_leader_does_not_count_on_a_standby_that_has_left) {
  cluster.grow(5);
  cluster.stop_together({5});
  cluster.stop_after(0, 1);
  for (const int number : {2, 3}) cluster.stop_after(40 * kMillisecond, number);
  cluster.await_exits({1, 2, 3});
  CHECK_FALSE(cluster.have_votes_moved());
}

TEST(SimStops, no_vote_moves_to_a_minority) {
  cluster.grow(4);
  CHECK(cluster.stop_together({1, 2, 3}) < kSecond);
  CHECK_FALSE(cluster.have_votes_moved());
}

TEST(SimStops, stop_with_nothing_to_wait_for_is_quick) {
  cluster.grow(3);
  for (int number = 1; number <= 3; number++) CHECK(cluster.stop_together({number}) < kAtOnce);
}

// --- locks ---

TEST(SimStops, majority_stays_until_the_holder_has_released) {
  cluster.grow(3);
  for (const int number : {3, 2, 1}) cluster.launch(number, {.shutdown_time = 15 * kSecond});
  cluster.stop_after(0, 1);
  cluster.stop_after(0, 2);
  cluster.stop_after(500 * kMillisecond, 3);
  CHECK(cluster.await_exits({1, 2, 3}) < 16 * kSecond);
  CHECK_FALSE(cluster.has_left_lock());
  LONGS_EQUAL(0, count_of(Count::kProgramsExpired));
}

TEST(SimStops, majority_stays_while_the_node_of_the_holder_changes_its_process) {
  for (int holder = 1; holder <= 3; holder++) {
    StopCluster machines(1);
    machines.grow(3);
    machines.launch(holder, {.shutdown_time = 4 * kSecond});
    machines.stop_after(0, holder);
    machines.stop_together({holder % 3 + 1});

    machines.host(holder).end(SimHost::End::kKill, false);
    machines.stop_after(0, (holder + 1) % 3 + 1);
    machines.run_for(700 * kMillisecond);
    machines.host(holder).start();
    machines.await_exits({1, 2, 3});
    CHECK_FALSE(machines.has_left_lock());
    STRCMP_EQUAL("", machines.violation().c_str());
  }
}

TEST(SimStops, wait_for_a_holder_has_a_limit) {
  cluster.grow(3);
  cluster.launch(3, {.shutdown_time = kNever}).stop();
  CHECK(cluster.stop_together({2}) < kAtOnce);
  CHECK(cluster.stop_together({1}) >= micros_of(Leaving::kLeaveTime));
}

TEST(SimStops, running_holder_is_not_awaited) {
  cluster.grow(3);
  cluster.launch(3);
  CHECK(cluster.stop_together({1, 2}) < 3 * kSecond);
}

TEST(SimStops, lock_of_a_connection_delays_no_stop) {
  cluster.grow(3);
  cluster.launch(3, {.name = "sql.jobs", .write_interval = 0});
  CHECK(cluster.run_until([this] { return cluster.holder() == 3; }));
  for (int number = 1; number <= 2; number++) CHECK(cluster.stop_together({number}) < kAtOnce);
}

TEST(SimStops, last_job_runs_after_the_others_have_exited) {
  cluster.grow(3);
  std::map<int, SimLauncher*> jobs;
  for (int number = 1; number <= 3; number++) jobs[number] = &cluster.launch(number);

  for (const auto& [number, job] : jobs) {
    cluster.run_for(12 * kSecond);
    LONGS_EQUAL(number, cluster.holder());
    job->exit_program();
    cluster.stop_after(kAtOnce, number);
  }
  CHECK(cluster.await_exits({1, 2, 3}) < 3 * kSecond);
}

}  // namespace dqlite::raft::sim
