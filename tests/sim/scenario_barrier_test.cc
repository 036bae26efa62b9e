// Read barriers while entries cannot be stored. SimReads checks that each index covers what any member had committed.
#include <memory>
#include <optional>
#include <vector>

#include "raft/log/record.h"
#include "tests/sim/scenario.h"

TEST_GROUP_BASE(SimBarriers, SimScenario) {
  SimHost* leader = nullptr;
  std::vector<SimHost*> followers;

  void setup() override {
    cluster.form(3);
    leader = cluster.leader();
    for (const auto& [number, host] : cluster.hosts()) {
      if (host.get() != leader) followers.push_back(host.get());
      keep_reading(*host, 100 * kMillisecond, 600 * kSecond);
    }
    CHECK(cluster.write(3));
    cluster.run_for(kSecond);
  }
  static const Core& core_of(const SimHost* host) {
    return host->process()->core();
  }
  bool passes_barrier(SimHost * host) {
    const auto outcome = std::make_shared<std::optional<bool>>();
    host->process()->reads().begin_barrier([outcome](bool is_confirmed) { *outcome = is_confirmed; });
    cluster.run_until([&outcome] { return outcome->has_value(); });
    return *outcome == true;
  }
  void check_barriers_pass_for(Micros duration) {
    for (Micros passed = 0; passed < duration; passed += kSecond) {
      for (const auto& [number, host] : cluster.hosts())
        CHECK_TEXT(passes_barrier(host.get()), cluster.describe().c_str());
      cluster.run_for(kSecond);
    }
  }
  // Gives all Raft logs the same room, with entries that each begin a segment.
  void align_logs() {
    CHECK(cluster.write(2, cluster.options.segment_bytes * 3 / 4));
    CHECK(cluster.settle());
  }
  // Leaves no member room for a no-op, and no entry uncommitted.
  void fill_all_disks() {
    align_logs();
    for (const auto& [number, host] : cluster.hosts()) host->fill_disk();

    const uint64_t room = leader->process()->log().reserved_bytes();
    CHECK(cluster.write(1, room - record_bytes(encode(Write{}, 0).size())));
    cluster.run_for(kSecond);
    for (const auto& [number, host] : cluster.hosts())
      LONGS_EQUAL(0, host->process()->log().reserved_bytes());
  }
  // Restarts the leader, and lets the followers store their votes, but not its no-op.
  void restart_leader_without_its_noop() {
    const Term term = core_of(leader).term();
    leader->replace_process(false);
    const auto leads_again = [&] {
      return leader->is_up() && leader->process()->leads() && core_of(leader).term() > term;
    };
    for (int step = 0; step < 100000 && !leads_again(); step++) cluster.run_for(50);
    CHECK(leads_again());

    for (SimHost* follower : followers) follower->hang_disk(10 * kSecond);
  }
};

// The reads go on for longer than a leader otherwise stays without a commit.
TEST(SimBarriers, F12_reads_continue_while_the_disks_of_both_followers_are_full) {
  align_logs();
  for (SimHost* follower : followers) follower->fill_disk();
  while (cluster.write(1, 2000, kSecond)) continue;
  CHECK(core_of(leader).commit_index() < core_of(leader).durable_index());

  check_barriers_pass_for(60 * kSecond);
  for (const auto& [number, host] : cluster.hosts()) CHECK(host->process()->reads().has_lease());

  for (SimHost* follower : followers) follower->empty_disk();
  CHECK(cluster.write(3));
}

TEST(SimBarriers, F12_reads_continue_after_the_leader_is_killed_while_all_disks_are_full) {
  fill_all_disks();
  leader->replace_process(false);
  cluster.run_for(kSecond);
  check_barriers_pass_for(60 * kSecond);

  for (const auto& [number, host] : cluster.hosts()) host->empty_disk();
  CHECK(cluster.write(3));
}

TEST(SimBarriers, F7_a_leader_without_a_committed_noop_answers_barriers_and_grants_no_lease) {
  restart_leader_without_its_noop();

  check_barriers_pass_for(3 * kSecond);
  CHECK(core_of(leader).commit_index() < core_of(leader).last().index);
  for (const auto& [number, host] : cluster.hosts()) CHECK_FALSE(host->process()->reads().has_lease());

  CHECK(cluster.run_until([this] { return followers[0]->process()->reads().has_lease(); }));
}

TEST(SimBarriers, F9_a_barrier_waits_for_an_entry_that_only_a_silent_follower_has_committed) {
  followers[1]->hang_disk(5 * kSecond);
  cluster.world.network.cut_one_way(followers[0]->number(), leader->number());
  leader->process()->write(0, 10);
  cluster.run_for(50 * kMillisecond);
  CHECK(core_of(followers[0]).commit_index() > core_of(leader).commit_index());

  CHECK_FALSE(passes_barrier(leader));
  cluster.world.network.heal();
  CHECK(passes_barrier(leader));
}
