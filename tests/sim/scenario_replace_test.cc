// The process of a node is replaced by the next one of its machine.
#include "tests/sim/scenario.h"

TEST_GROUP_BASE(SimReplace, SimScenario) {
  // Returns `kEnough` after the start of the next process, which gets no tick in that time.
  void replace(SimHost & host, bool in_order) {
    const uint64_t boot = host.identity.boot_counter;
    host.replace_process(in_order);
    for (int i = 0; i < 1000 && host.identity.boot_counter == boot; i++) cluster.run_for(kMillisecond / 10);
    host.process()->starve(kEnough);
    cluster.run_for(kEnough);
  }
  void check_leadership_stays(int voters) {
    cluster.form(voters);
    SimHost* leader = cluster.leader();
    cluster.begin_load(kMillisecond);
    for (int round = 0; round < 12; round++) {
      cluster.run_for(100 * kMillisecond);
      replace(*leader, round % 2 == 0);
      CHECK(cluster.leader() == leader);
    }
    cluster.stop_load();
    CHECK(cluster.settle());
    check_acked_writes();
  }

  static constexpr Micros kEnough = 40 * kMillisecond;
};

TEST(SimReplace, a_node_that_is_alone_writes_at_once) {
  check_leadership_stays(1);
}

TEST(SimReplace, leadership_stays_on_its_machine_of_three) {
  check_leadership_stays(3);
}

TEST(SimReplace, leadership_stays_on_its_machine_of_five) {
  check_leadership_stays(5);
}

TEST(SimReplace, leadership_stays_although_the_followers_have_longer_logs) {
  cluster.form(3);
  SimHost* leader = cluster.leader();
  leader->hang_disk(kSecond);
  leader->process()->write(0, 100);
  cluster.run_for(kEnough);
  CHECK(leader->process()->log().last_index() < cluster.follower().process()->log().last_index());
  leader->hang_disk(0);
  replace(*leader, false);
  CHECK(cluster.leader() == leader);
}

TEST(SimReplace, a_follower_catches_up_at_once) {
  cluster.form(3);
  SimHost& follower = cluster.follower();
  const Term term = cluster.leader()->process()->core().term();
  for (int round = 0; round < 12; round++) {
    cluster.leader()->process()->write(0, 100);
    replace(follower, round % 2 == 0);
    CHECK(cluster.is_settled());
    CHECK(follower.process()->shared().caught_up.load());
    CHECK_EQUAL(term, follower.process()->shared().leader_term.load());
  }
}

TEST(SimReplace, A13_a_leader_that_was_restored_with_a_majority_is_told_before_it_campaigns) {
  cluster.form(3);
  const std::vector<SimHost*> majority{cluster.leader(), &cluster.follower()};
  for (SimHost* host : majority) host->take_snapshot();
  CHECK(cluster.write(10));
  CHECK(cluster.settle());
  // The third member refuses their next starts, since it has seen others with the same numbers.
  for (SimHost* host : majority) replace(*host, false);
  cluster.run_for(2 * kSecond);
  CHECK(cluster.write(1));
  CHECK(cluster.settle());
  for (SimHost* host : majority) host->restore();
  for (SimHost* host : majority) host->start();
  cluster.run_for(400 * kMillisecond);
  for (SimHost* host : majority) CHECK(host->process()->core().is_vote_suspended());
  CHECK(cluster.settle());
  check_acked_writes();
}
