// When a standby or a spare gets a vote: scenario M10, and the rule against two voters [C1].
#include <CppUTest/TestHarness.h>

#include "tests/raft/core/membership_verbs.h"

namespace dqlite::raft::membership {

namespace {

// Member 1 leads alone, and takes no second voter without a third.
void lead_towards_three_voters(Cluster& cluster) {
  cluster.set_options([](CoreOptions& options) { options.max_voters = 3; });
  cluster.elect(1);
}

}  // namespace

TEST_GROUP(Promotion){};

TEST(Promotion, M10_a_joiner_is_promoted_when_it_has_caught_up) {
  Cluster cluster(1, kBase);
  cluster.set_options([](CoreOptions& options) { options.max_voters = 2; });
  cluster.elect(1);
  for (int i = 0; i < 20; i++) cluster.propose(1, "a");
  cluster.settle();
  const Index id = *add(cluster, 1, 77);
  cluster.tick_all(60);
  // The new member does not run yet, so it gets no vote, and commits continue without it.
  CHECK(role_of(cluster, 1, id) == MemberRole::kStandby);
  CHECK_EQUAL(cluster.core(1).last().index, cluster.core(1).commit_index());
  cluster.add_blank(id);
  cluster.tick_all(10);
  CHECK(role_of(cluster, 1, id) == MemberRole::kVoter);
  CHECK_EQUAL(cluster.core(1).last().index, cluster.core(id).applied_index());
}

TEST(Promotion, M10_a_joiner_that_does_not_keep_up_is_not_promoted) {
  Cluster cluster(1, kBase);
  cluster.set_options([](CoreOptions& options) { options.max_voters = 2; });
  cluster.elect(1);
  const Index id = *add(cluster, 1, 77);
  cluster.tick_all(60);
  TestMember& joiner = cluster.add_blank(id);
  joiner.disk_held = joiner.apply_held = true;
  for (int i = 0; i < 150; i++) {
    cluster.propose(1, "a");
    cluster.tick_all();
    // The joiner installs the snapshot, and then writes once in 30 ticks: each round takes longer than an
    // election time-out.
    if (i == 30) joiner.apply_held = false;
    if (i % 30 == 29) cluster.write_one(joiner);
  }
  CHECK(cluster.core(id).last().index > id);
  CHECK(role_of(cluster, 1, id) == MemberRole::kStandby);
  joiner.disk_held = false;
  cluster.tick_all(30);
  CHECK(role_of(cluster, 1, id) == MemberRole::kVoter);
}

TEST(Promotion, M10_two_joiners_are_promoted_one_after_the_other) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  const Index first = *add(cluster, 1, 77);
  cluster.settle();
  const Index second = *add(cluster, 1, 78);
  cluster.settle();
  cluster.add_blank(first);
  cluster.add_blank(second);
  const Core& leader = cluster.core(1);
  cluster.lose = [&leader](const Message&) {
    CHECK(leader.configuration().voter_count() <= leader.committed_configuration().voter_count() + 1);
    return false;
  };
  cluster.tick_all(60);
  CHECK_EQUAL(5, cluster.core(1).configuration().voter_count());
}

TEST(Promotion, a_standby_by_choice_stays_one) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  CHECK(set_role(cluster, 1, 3, MemberRole::kStandby).is_ok());
  cluster.tick_all(100);
  CHECK(role_of(cluster, 1, 3) == MemberRole::kStandby);
  CHECK_EQUAL(cluster.core(1).commit_index(), cluster.core(3).applied_index());
  // Member 3 becomes a voter again at once, since it has the whole log.
  CHECK(set_role(cluster, 1, 3, MemberRole::kVoter).is_ok());
  CHECK(role_of(cluster, 1, 3) == MemberRole::kVoter);
}

TEST(Promotion, a_spare_gets_nothing_and_catches_up_before_it_votes) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  CHECK(set_role(cluster, 1, 3, MemberRole::kSpare).is_ok());
  cluster.settle();
  cluster.tick_all(50);
  for (int i = 0; i < 5; i++) cluster.propose(1, "a");
  cluster.settle();
  CHECK(cluster.core(3).last().index < cluster.core(1).last().index);
  CHECK(set_role(cluster, 1, 3, MemberRole::kVoter).is_ok());
  CHECK(role_of(cluster, 1, 3) == MemberRole::kStandby);
  cluster.tick_all(10);
  CHECK(role_of(cluster, 1, 3) == MemberRole::kVoter);
  CHECK_EQUAL(cluster.core(1).last().index, cluster.core(3).last().index);
}

TEST(Promotion, C1_the_second_voter_comes_together_with_the_third) {
  Cluster cluster(1);
  lead_towards_three_voters(cluster);
  const NodeId second = joined(cluster, 71);
  cluster.tick_all(100);
  CHECK_EQUAL(1, cluster.core(1).configuration().voter_count());
  CHECK_FALSE(cluster.core(1).configuration().find(second)->promote);
  cluster.propose(1, "without it");
  const NodeId third = joined(cluster, 72);
  cluster.tick_all(100);
  CHECK(cluster.core(1).configuration().is_voter(second));
  CHECK(cluster.core(1).configuration().is_voter(third));
}

TEST(Promotion, C1_the_second_voter_may_be_asked_for_by_hand) {
  Cluster cluster(1);
  lead_towards_three_voters(cluster);
  const NodeId second = joined(cluster, 73);
  cluster.tick_all(100);
  const auto by_hand = [=](Core& core) { return core.change_role(second, MemberRole::kVoter, true); };
  CHECK(ask(cluster, 1, by_hand).is_ok());
  cluster.tick_all(10);
  CHECK(cluster.core(1).configuration().is_voter(second));
}

// The leader heard of it a moment ago, and does not know yet that it is gone.
TEST(Promotion, C1_a_standby_that_just_died_gets_no_vote_with_the_third) {
  Cluster cluster(1);
  lead_towards_three_voters(cluster);
  const NodeId second = joined(cluster, 71);
  cluster.tick_all(100);
  cluster.crash(second);
  const NodeId third = joined(cluster, 72);
  for (int i = 0; i < 100; i++) {
    cluster.tick_all();
    cluster.propose(1, "without it");
    cluster.settle();
    CHECK_EQUAL(cluster.core(1).last().index, cluster.core(1).commit_index());
  }
  cluster.restart(second);
  cluster.tick_all(30);
  CHECK(cluster.core(1).configuration().is_voter(second));
  CHECK(cluster.core(1).configuration().is_voter(third));
}

TEST(Promotion, C1_two_standbys_get_their_votes_in_the_same_moment) {
  Cluster cluster(1);
  lead_towards_three_voters(cluster);
  const NodeId second = joined(cluster, 71);
  cluster.tick_all(100);
  cluster.crash(second);
  cluster.tick_all(100);
  const NodeId third = joined(cluster, 72);
  cluster.tick_all(100);
  cluster.restart(second);
  cluster.tick_all(30);
  CHECK_EQUAL(1, cluster.core(1).configuration().voter_count());
  CHECK(set_role(cluster, 1, second, MemberRole::kVoter).is_ok());
  for (int i = 0; i < 30; i++) {
    cluster.tick_all();
    CHECK(cluster.core(1).configuration().voter_count() != 2);
  }
  CHECK(cluster.core(1).configuration().is_voter(third));
}

TEST(Promotion, C1_a_standby_that_just_died_gets_no_vote_by_hand) {
  Cluster cluster(1);
  cluster.set_options([](CoreOptions& options) { options.max_voters = 1; });
  cluster.elect(1);
  const NodeId second = joined(cluster, 71);
  cluster.tick_all(100);
  cluster.crash(second);
  CHECK(ask(cluster, 1, [=](Core& core) {
          return core.change_role(second, MemberRole::kVoter, true);
        }).is_ok());
  cluster.tick_all(5);
  cluster.propose(1, "without it");
  cluster.settle();
  CHECK_EQUAL(cluster.core(1).last().index, cluster.core(1).commit_index());
}

}  // namespace dqlite::raft::membership
