// Members with role=standby and remove_after, and votes that return to the preferred members.
#include "tests/sim/scenario.h"

TEST_GROUP_BASE(SimReplica, SimScenario){void setup() override{cluster.options.roles.voters = 3;
cluster.options.roles.grace_ms = 2000;
}
SimHost& add(const ReplicaSettings& settings = {}) {
  cluster.options.replica = settings;
  SimHost& host = cluster.add_host();
  cluster.options.replica = {};
  CHECK(cluster.run_until([&] { return host.is_member(); }));
  CHECK(cluster.settle());
  return host;
}
const Configuration& members() {
  return cluster.await_leader()->process()->core().configuration();
}
std::string role(const SimHost& host) {
  const Member* member = members().find(host.identity.node_id);
  return member == nullptr ? "removed" : role_name(member->role);
}
std::string role_after(uint64_t seconds, const SimHost& host) {
  cluster.run_for(seconds * kSecond);
  return role(host);
}
void order(MemberAction action, const SimHost& host) {
  cluster.await_leader()->process()->change_members({action, host.identity.node_id, ""}, 5 * kSecond);
  cluster.run_for(2 * kSecond);
}
static void halt(SimHost& host) {
  host.end(SimHost::End::kKill, false);
}
}
;

TEST(SimReplica, it_neither_replaces_a_voter_nor_becomes_a_spare_nor_expires_unasked) {
  cluster.options.roles.standbys = 0;
  cluster.form(3);
  SimHost& replica = add({true});
  STRCMP_EQUAL("standby", role_after(5, replica).c_str());
  halt(cluster.host(2));
  STRCMP_EQUAL("standby", role_after(10, replica).c_str());
  halt(replica);
  STRCMP_EQUAL("standby", role_after(30, replica).c_str());
}

TEST(SimReplica, the_voters_are_as_they_would_be_without_it) {
  cluster.form(1);
  add({true});
  SimHost& second = add();
  add({true});
  STRCMP_EQUAL("standby", role_after(5, second).c_str());
  SimHost& third = add();
  cluster.await_voters(3);
  order(MemberAction::kRemove, third);
  STRCMP_EQUAL("voter", role(second).c_str());
  order(MemberAction::kRemove, cluster.host(1));
  STRCMP_EQUAL("removed", role(cluster.host(1)).c_str());
  CHECK(cluster.leader() == &second);
  CHECK_FALSE(members().find(second.identity.node_id)->pinned);
}

TEST(SimReplica, its_silence_is_counted_across_leaders) {
  cluster.form(3);
  SimHost& replica = add({true, 30000});
  halt(replica);
  for (int round = 0; round < 7; round++) {
    STRCMP_EQUAL("standby", role_after(4, replica).c_str());
    cluster.leader()->process()->hand_over();
  }
  STRCMP_EQUAL("removed", role_after(8, replica).c_str());
  replica.start();
  CHECK(cluster.run_until([&] { return replica.identity.removed; }));
}

TEST(SimReplica, its_silence_is_counted_across_restarts_of_the_only_voter) {
  cluster.form(1);
  SimHost& replica = add({true, 30000});
  halt(replica);
  for (int round = 0; round < 2; round++) {
    STRCMP_EQUAL("standby", role_after(13, replica).c_str());
    cluster.restart(cluster.host(1));
  }
  STRCMP_EQUAL("removed", role_after(13, replica).c_str());
}

TEST(SimReplica, a_leader_that_never_met_it_raises_the_feature_level_and_removes_it) {
  cluster.form(1);
  SimHost& replica = add({true, 20000});
  replica.pause();
  SimHost& successor = add();
  cluster.run_for(kSecond);
  order(MemberAction::kRemove, cluster.host(1));
  CHECK(cluster.leader() == &successor);
  successor.process()->drop(1, true, kSecond);
  STRCMP_EQUAL("standby", role_after(2, replica).c_str());
  CHECK(members().feature_level >= kFeatureLevelEndedStreams);
  STRCMP_EQUAL("removed", role_after(20, replica).c_str());
}

TEST(SimReplica, time_without_a_quorum_does_not_count) {
  cluster.form(3);
  SimHost& replica = add({true, 10000});
  for (int number : {2, 3, 4}) halt(cluster.host(number));
  cluster.run_for(60 * kSecond);
  cluster.host(2).start();
  STRCMP_EQUAL("standby", role_after(8, replica).c_str());
  STRCMP_EQUAL("removed", role_after(8, replica).c_str());
}

TEST(SimReplica, short_silences_do_not_add_up) {
  cluster.form(3);
  SimHost& replica = add({true, 10000});
  for (int round = 0; round < 4; round++) {
    cluster.isolate(replica);
    STRCMP_EQUAL("standby", role_after(7, replica).c_str());
    cluster.world.network.heal();
    cluster.run_for(2 * kSecond);
    cluster.leader()->process()->hand_over();
  }
}

TEST(SimReplica, a_promoted_one_is_never_removed_and_votes_again_after_a_long_restart) {
  cluster.form(3);
  SimHost& replica = add({true, 1000});
  replica.may_vote = true;
  order(MemberAction::kSetRole, replica);
  STRCMP_EQUAL("voter", role_after(5, replica).c_str());
  halt(replica);
  STRCMP_EQUAL("standby", role_after(20, replica).c_str());
  replica.start();
  STRCMP_EQUAL("voter", role_after(10, replica).c_str());
  CHECK_EQUAL(3, members().voter_count());
}

TEST(SimReplica, a_voter_becomes_one_only_when_it_can_be_replaced) {
  cluster.form(3);
  SimHost& voter = cluster.follower();
  voter.options.replica = {true, 1000};
  cluster.restart(voter);
  STRCMP_EQUAL("voter", role_after(5, voter).c_str());
  halt(voter);
  STRCMP_EQUAL("voter", role_after(10, voter).c_str());
  voter.start();
  add();
  STRCMP_EQUAL("standby", role_after(5, voter).c_str());
  CHECK(members().find(voter.identity.node_id)->pinned);
  CHECK_EQUAL(3, members().voter_count());
}

TEST(SimReplica, an_ordinary_member_expires_only_without_a_vote) {
  cluster.form(1);
  add();
  SimHost& voter = add({false, 1000});
  cluster.await_voters(3);
  halt(voter);
  STRCMP_EQUAL("voter", role_after(20, voter).c_str());
  add();
  STRCMP_EQUAL("removed", role_after(10, voter).c_str());
}

TEST(SimReplica, a_spare_expires_only_if_it_is_down) {
  cluster.options.roles.standbys = 0;
  cluster.form(3);
  SimHost& spare = add({false, 3000});
  STRCMP_EQUAL("spare", role_after(20, spare).c_str());
  halt(spare);
  STRCMP_EQUAL("removed", role_after(10, spare).c_str());
}

TEST(SimReplica, a_dead_one_keeps_no_more_than_the_tail_of_the_log) {
  cluster.options.log_tail_bytes = 64 << 10;
  cluster.form(1);
  halt(add({true}));
  SimProcess& leader = *cluster.leader()->process();
  const Index held = leader.core().last().index;
  CHECK(cluster.write(50, 10000));
  leader.make_checkpoint();
  CHECK(cluster.run_until([&] { return leader.log().start().last.index > held; }));
}

TEST(SimReplica, the_vote_returns_to_the_lower_weight_without_a_moment_of_fewer_voters) {
  cluster.form(3);
  cluster.options.weight = 1000;
  SimHost& heavy = add();
  SimHost& light = cluster.host(1);
  cluster.begin_load(20 * kMillisecond);
  halt(light);
  STRCMP_EQUAL("standby", role_after(8, light).c_str());
  light.start();
  STRCMP_EQUAL("standby", role_after(1, light).c_str());
  CHECK_FALSE(cluster.run_until([&] { return members().voter_count() < 3; }, 5 * kSecond));
  CHECK_FALSE(
      cluster.run_until([&] { return role(light) != "voter" || role(heavy) != "standby"; }, 10 * kSecond));
}
