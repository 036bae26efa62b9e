// The first configuration of a cluster: that of a new member, and that of one that continues alone.
#include <CppUTest/TestHarness.h>

#include "tests/raft/core/membership_verbs.h"

namespace dqlite::raft::membership {

TEST_GROUP(Bootstrap){};

TEST(Bootstrap, bootstrap_makes_a_cluster_of_one_that_elects_itself) {
  Cluster cluster(0);
  TestMember& m = cluster.add_blank(1);
  CHECK(m.core->bootstrap(4242, "here:1").is_ok());
  CHECK_FALSE(m.core->bootstrap(4242, "here:1").is_ok());
  cluster.collect(m);
  cluster.tick_all(3);
  CHECK_EQUAL(1, cluster.leader());
  CHECK_EQUAL(2, m.core->applied_index());  // the configuration and the no-op
  CHECK_EQUAL(4242, m.core->configuration().find(1)->instance);
  cluster.restart(1);
  CHECK_EQUAL(1, m.core->configuration().members.size());
}

TEST(Bootstrap, B8_an_adopted_start_bootstraps_behind_it_and_joiners_need_a_snapshot) {
  Cluster cluster(0);
  TestMember& m = cluster.add_blank(1);
  m.disk.start.last = {1, 1};
  m.durable_state_machine.last = {1, 1};
  m.options.max_voters = 2;
  cluster.restart(1);
  CHECK(m.core->bootstrap(4242, "here:1").is_ok());
  cluster.collect(m);
  cluster.tick_all(3);
  CHECK_EQUAL(1, cluster.leader());
  const Index id = *add(cluster, 1, 77);
  cluster.settle();
  cluster.add_blank(id);
  cluster.tick_all(10);
  CHECK(cluster.member(id).disk.start.last.index >= 1);
  CHECK_EQUAL(m.core->applied_index(), cluster.core(id).applied_index());
  CHECK(role_of(cluster, 1, id) == MemberRole::kVoter);
}

TEST(Bootstrap, bootstrap_is_refused_on_a_log_that_is_not_new) {
  Cluster cluster(1, kBase);
  CHECK(cluster.core(1).bootstrap(1, "here:1").code() == Code::kRefused);
  TestMember& other = cluster.add_blank(9);
  CHECK(other.core->bootstrap(1, "here:1").code() == Code::kRefused);
  TestMember& first = cluster.add_blank(1);
  CHECK(first.core->bootstrap(0, "here:1").code() == Code::kInvalid);
}

TEST(Bootstrap, C2_a_member_that_continues_alone_keeps_its_tail_in_a_new_term) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  cluster.cut(1, 3);
  cluster.cut_one_way(2, 1);  // member 1 does not learn that the entry arrived
  cluster.propose(1, "on two");
  cluster.settle();
  cluster.isolate(2);
  const Index last = cluster.core(2).last().index;
  const Index commit = cluster.core(2).commit_index();
  const Term term = cluster.core(2).term();
  CHECK(commit < last);  // this entry may have been acknowledged to a client
  const Result<Index> alone =
      ask(cluster, 2, [](Core& core) { return core.force_new_cluster(202, "here:2"); });
  CHECK_EQUAL(last + 1, *alone);
  CHECK(cluster.core(2).term() > term);
  CHECK(cluster.core(2).last().term > term);
  CHECK_EQUAL(1, cluster.core(2).configuration().members.size());
  cluster.drop_all();
  cluster.pump(2);
  cluster.tick(2, 2);
  cluster.pump(2);
  CHECK(cluster.core(2).role() == Role::kLeader);
  CHECK(cluster.core(2).applied_index() > last);
  STRCMP_EQUAL("", cluster.observer.violation.c_str());
}

TEST(Bootstrap, C2_who_leads_or_has_no_state_of_its_own_does_not_continue_alone) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  CHECK(cluster.core(1).force_new_cluster(101, "here:1").status().code() == Code::kRefused);
  TestMember& blank = cluster.add_blank(9);
  CHECK(blank.core->force_new_cluster(909, "here:9").status().code() == Code::kRefused);
  cluster.member(3).disk.corrupt(kBase + 1);
  cluster.restart(3);
  CHECK(cluster.core(3).is_vote_suspended());
  CHECK(cluster.core(3).force_new_cluster(303, "here:3").status().code() == Code::kBusy);
}

}  // namespace dqlite::raft::membership
