// Changes of the membership: scenarios M1 … M14, as far as the core alone decides them.
#include <CppUTest/TestHarness.h>

#include "tests/raft/core/membership_verbs.h"

namespace dqlite::raft::membership {

namespace {

// Loses all messages except those over `links`.
void let_only(Cluster& cluster, std::set<std::pair<NodeId, NodeId>> links) {
  cluster.lose = [links](const Message& m) {
    return !links.contains({m.from, m.to}) && !links.contains({m.to, m.from});
  };
}

// Makes `id` the leader by votes of `voters` alone, and delivers nothing else of its term.
void elect_by(Cluster& cluster, NodeId id, const std::set<NodeId>& voters) {
  cluster.lose = [=](const Message& m) {
    if (std::holds_alternative<VoteRequest>(m.body)) return m.from != id || !voters.contains(m.to);
    if (std::holds_alternative<VoteResponse>(m.body)) return m.to != id || !voters.contains(m.from);
    return true;
  };
  cluster.drop_all();
  // The voters must not have heard of a leader for an election time-out.
  for (NodeId voter : voters) {
    cluster.core(voter).set_may_campaign(false);
    cluster.tick(voter, 60);
  }
  const Term before = cluster.core(id).term();
  auto leads = [&] { return cluster.core(id).role() == Role::kLeader && cluster.core(id).term() > before; };
  for (int i = 0; i < 200 && !leads(); i++) {
    cluster.tick(id);
    cluster.settle();
  }
  CHECK_TEXT(leads(), "not elected");
  for (NodeId voter : voters) cluster.core(voter).set_may_campaign(true);
  cluster.drop_all();
}

}  // namespace

TEST_GROUP(Membership){};

// Ongaro's report of 2015: two leaders, each with a change the other has not seen, commit by majorities that
// do not meet. Member 1 makes member 5 a voter, unseen but by member 5; member 2 is elected and removes
// member 1. Without the guard it could commit that with {2, 3} of {2, 3, 4}, and member 1 its own change and
// more with {1, 4, 5} of five.
TEST(Membership, M1_single_server_add_and_remove_by_two_leaders) {
  Cluster cluster(5, kBase);
  cluster.set_first_role(5, MemberRole::kStandby);
  cluster.elect(1);
  cluster.tick_all(3);
  let_only(cluster, {{1, 5}});
  CHECK(set_role(cluster, 1, 5, MemberRole::kVoter).is_ok());
  cluster.settle();
  CHECK(role_of(cluster, 5, 5) == MemberRole::kVoter);
  CHECK(role_of(cluster, 4, 5) == MemberRole::kStandby);
  elect_by(cluster, 2, {3, 4});
  const Result<Index> removed = remove(cluster, 2, 1);
  CHECK(removed.status().code() == Code::kBusy);
  CHECK(failure_class(removed.status().code()) == FailureClass::kTemporary);
  // Member 2 reaches member 3 only: that is no majority of four, so its no-op is not committed and it stays
  // refused.
  let_only(cluster, {{2, 3}});
  cluster.tick(2, 4);
  cluster.settle();
  CHECK_EQUAL(kBase + 1, cluster.core(2).commit_index());
  CHECK_FALSE(remove(cluster, 2, 1).is_ok());
  // Members 1, 4 and 5 may now win: nothing was committed that they lack.
  elect_by(cluster, 1, {4, 5});
  let_only(cluster, {{1, 4}, {1, 5}});
  cluster.tick_all(3);
  CHECK(cluster.core(1).commit_index() > kBase + 2);
  cluster.lose = nullptr;
  cluster.tick_all(100);
  CHECK(cluster.leader() != 0);
  for (NodeId id = 1; id <= 5; id++) CHECK_EQUAL(5, cluster.core(id).configuration().voter_count());
  STRCMP_EQUAL("", cluster.observer.violation.c_str());
}

TEST(Membership, M2_two_adds_by_two_leaders) {
  Cluster cluster(4, kBase);  // voters 1 and 2, standbys 3 and 4
  cluster.set_first_role(3, MemberRole::kStandby);
  cluster.set_first_role(4, MemberRole::kStandby);
  cluster.elect(1);
  cluster.tick_all(3);
  let_only(cluster, {{1, 3}});
  CHECK(set_role(cluster, 1, 3, MemberRole::kVoter).is_ok());  // {1, 3} would be a majority of {1, 2, 3}
  cluster.lose = [](const Message&) { return true; };
  cluster.settle();
  cluster.crash(1);
  cluster.restart(1);
  TestDisk& disk = cluster.member(1).disk;
  CHECK_EQUAL(kBase + 2, disk.last_index());
  // Member 2 needs member 1's vote, whose log is longer: it cannot lead, let alone add member 4.
  cluster.lose = nullptr;
  for (int i = 0; i < 200 && cluster.leader() == 0; i++) cluster.tick_all();
  const NodeId leader = cluster.leader();
  CHECK(leader == 1);
  CHECK(set_role(cluster, leader, 4, MemberRole::kVoter).status().code() != Code::kRefused);
  cluster.tick_all(20);
  STRCMP_EQUAL("", cluster.observer.violation.c_str());
  CHECK(role_of(cluster, 2, 3) == MemberRole::kVoter);
}

TEST(Membership, M3_two_removes_by_two_leaders) {
  Cluster cluster(4, kBase);
  cluster.elect(1);
  cluster.tick_all(3);
  CHECK(remove(cluster, 1, 2).is_ok());  // leaves {1, 3, 4}, which no other member hears of
  cluster.drop_all();
  elect_by(cluster, 2, {3, 4});
  CHECK(remove(cluster, 2, 1).status().code() == Code::kBusy);
  let_only(cluster, {{2, 3}});
  cluster.tick(2, 4);
  cluster.settle();
  CHECK_FALSE(remove(cluster, 2, 1).is_ok());
  cluster.lose = nullptr;
  cluster.tick_all(200);
  CHECK(cluster.leader() != 0);
  STRCMP_EQUAL("", cluster.observer.violation.c_str());
}

TEST(Membership, M4_a_change_is_refused_before_an_entry_of_the_leaders_term_is_committed) {
  Cluster cluster(3, kBase);
  elect_by(cluster, 1, {2, 3});
  CHECK(add(cluster, 1, 77).status().code() == Code::kBusy);
  CHECK(remove(cluster, 1, 3).status().code() == Code::kBusy);
  CHECK(set_role(cluster, 1, 3, MemberRole::kStandby).status().code() == Code::kBusy);
  cluster.lose = nullptr;
  cluster.tick_all(3);
  CHECK(add(cluster, 1, 77).is_ok());
}

TEST(Membership, M5_a_change_is_refused_while_the_previous_one_is_not_committed) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  CHECK(remove(cluster, 1, 3).is_ok());
  CHECK(add(cluster, 1, 77).status().code() == Code::kBusy);
  cluster.settle();
  CHECK(add(cluster, 1, 77).is_ok());
}

TEST(Membership, only_the_leader_changes_the_membership) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  CHECK(add(cluster, 2, 77).status().code() == Code::kNotLeader);
  CHECK(remove(cluster, 2, 3).status().code() == Code::kNotLeader);
  CHECK(set_role(cluster, 2, 3, MemberRole::kSpare).status().code() == Code::kNotLeader);
  CHECK(remove(cluster, 1, 9).status().code() == Code::kNotFound);
  CHECK(set_role(cluster, 1, 9, MemberRole::kSpare).status().code() == Code::kNotFound);
  CHECK(add(cluster, 1, 0).status().code() == Code::kInvalid);
}

TEST(Membership, M6_a_truncated_configuration_rolls_back) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  cluster.tick_all(3);
  cluster.cut(1, 3);
  cluster.lose = [](const Message& m) { return std::holds_alternative<AppendResponse>(m.body); };
  const Result<Index> added = add(cluster, 1, 77);
  cluster.settle();
  for (NodeId id : {1, 2}) CHECK(cluster.core(id).configuration().find(*added) != nullptr);
  CHECK(cluster.core(3).configuration().find(*added) == nullptr);
  // Member 3 is elected without knowing of the new member. Member 2 has lost the newest write of its disk,
  // which it had not acknowledged.
  cluster.lose = nullptr;
  cluster.isolate(1);
  TestDisk& disk = cluster.member(2).disk;
  cluster.crash(2);
  disk.entries.pop_back();
  cluster.restart(2);
  CHECK(cluster.core(2).configuration().find(*added) == nullptr);
  elect_by(cluster, 3, {2});
  cluster.lose = nullptr;
  cluster.heal();
  cluster.tick_all(50);
  for (NodeId id = 1; id <= 3; id++) {
    CHECK(cluster.core(id).configuration() == cluster.first_configuration);
    CHECK(cluster.core(id).commit_index() >= *added);
  }
}

TEST(Membership, M7_a_log_start_holds_the_last_committed_configuration) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  const Index removed = *remove(cluster, 1, 3);
  cluster.settle();
  cluster.propose(1, "a");
  cluster.settle();
  cluster.isolate(1);
  const Index added = *add(cluster, 1, 77);
  const LogStart before = cluster.core(1).log_start_at(removed - 1).value();
  CHECK_EQUAL(3, before.configuration.members.size());
  CHECK_EQUAL(kBase, before.configuration_index);
  const LogStart after = cluster.core(1).log_start_at(removed + 1).value();
  CHECK_EQUAL(2, after.configuration.members.size());
  CHECK_EQUAL(removed, after.configuration_index);
  CHECK_EQUAL(removed + 1, after.last.index);
  // The new member is in the configuration, but a log cannot begin after an entry that is not committed.
  CHECK(cluster.core(1).configuration().find(added) != nullptr);
  CHECK_FALSE(cluster.core(1).log_start_at(added).is_ok());
  // Compaction keeps the configuration that a later start of the log needs.
  cluster.compact(cluster.member(1), 0);
  CHECK_EQUAL(removed, cluster.core(1).log_start_at(removed + 1).value().configuration_index);
  cluster.pump(1);
  cluster.restart(1);
  CHECK(cluster.core(1).configuration().find(added) != nullptr);
  CHECK_EQUAL(2, cluster.core(1).log_start_at(removed + 1).value().configuration.members.size());
}

TEST(Membership, M8_a_leader_that_removes_itself_steps_down_after_the_commit) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  cluster.tick_all(3);
  cluster.cut(1, 3);
  cluster.cut(1, 2);
  const Index removed = *remove(cluster, 1, 1);
  cluster.settle();
  CHECK_EQUAL(1, cluster.leader());  // the leader removes itself, so its own copy does not count
  CHECK(cluster.core(1).commit_index() < removed);
  cluster.heal();
  cluster.tick_all(5);
  CHECK(cluster.core(1).role() == Role::kFollower);
  CHECK_FALSE(cluster.member(1).leadership.back().gained);
  CHECK_EQUAL(removed, cluster.core(1).commit_index());
  // The removed leader has asked another member to campaign at once.
  const NodeId next = cluster.leader();
  CHECK(next == 2 || next == 3);
  CHECK_EQUAL(2, cluster.core(next).configuration().members.size());
  cluster.tick_all(200);
  CHECK(cluster.core(1).role() == Role::kFollower);
  CHECK_EQUAL(next, cluster.leader());
}

TEST(Membership, M8_a_leader_that_removes_itself_leads_until_the_removal_itself_is_committed) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  cluster.tick_all(3);
  const EntryId before = cluster.propose(1, "a");
  cluster.pump(1);
  const auto first_messages = cluster.network;
  const Index removed = *remove(cluster, 1, 1);
  cluster.pump(1);
  cluster.drop_all();
  for (const Message& m : first_messages) cluster.deliver(m);
  for (NodeId id : {2, 3}) cluster.pump(id);
  const auto answers = cluster.network;
  for (const Message& m : answers) cluster.deliver(m);
  CHECK_EQUAL(before.index, cluster.core(1).commit_index());
  CHECK(cluster.core(1).role() == Role::kLeader);
  cluster.tick_all(5);
  CHECK_EQUAL(removed, cluster.core(1).commit_index());
  CHECK(cluster.core(1).role() == Role::kFollower);
}

TEST(Membership, a_repeated_join_gets_the_same_id_and_another_ones_address_is_refused) {
  Cluster cluster(1, kBase);
  cluster.elect(1);
  const Index id = *add(cluster, 1, 77);
  const Index last = cluster.core(1).last().index;
  CHECK_EQUAL(id, *add(cluster, 1, 77));
  CHECK_EQUAL(last, cluster.core(1).last().index);
  const Result<Index> moved = cluster.core(1).add_member(77, "elsewhere:1");
  CHECK(moved.status().code() == Code::kRefused);
  const Result<Index> twin = cluster.core(1).add_member(78, "new77:1");
  CHECK(twin.status().code() == Code::kRefused);
  CHECK(twin.status().message().find("new77:1") != std::string::npos);
}

TEST(Membership, C3_an_address_changes_without_changing_who_votes) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  CHECK(ask(cluster, 1, [](Core& core) { return core.change_addresses({{3, "moved:1"}}); }).is_ok());
  cluster.settle();
  STRCMP_EQUAL("moved:1", cluster.core(2).configuration().find(3)->address.c_str());
  CHECK_EQUAL(3, cluster.core(2).configuration().voter_count());
  CHECK(cluster.core(1).change_addresses({{2, "moved:1"}}).status().code() == Code::kRefused);
}

TEST(Membership, a_voter_stays_if_another_one_just_died) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  cluster.tick_all(30);
  CHECK_FALSE(cluster.core(1).majority_answers_without(3));
  cluster.collect(cluster.member(1));
  cluster.settle();
  CHECK_TRUE(cluster.core(1).majority_answers_without(3));
  cluster.tick_all(30);
  cluster.crash(2);
  for (int i = 0; i < 100; i++) {
    CHECK_FALSE(cluster.core(1).majority_answers_without(3));
    CHECK_TRUE(i < 30 || cluster.core(1).majority_answers_without(2));
    cluster.tick_all();
  }
}

TEST(Membership, the_last_voter_cannot_be_removed_or_demoted) {
  Cluster cluster(1, kBase);
  cluster.elect(1);
  CHECK(remove(cluster, 1, 1).status().code() == Code::kRefused);
  CHECK(set_role(cluster, 1, 1, MemberRole::kSpare).status().code() == Code::kRefused);
}

TEST(Membership, M14_two_shrink_to_one_with_the_other_dead_while_the_leader_still_leads) {
  Cluster cluster(2, kBase);
  cluster.elect(1);
  cluster.tick_all(3);
  cluster.crash(2);
  CHECK(remove(cluster, 1, 2).is_ok());
  cluster.settle();
  CHECK_EQUAL(cluster.core(1).last().index, cluster.core(1).commit_index());
  cluster.tick_all(100);
  CHECK_EQUAL(1, cluster.leader());
}

TEST(Membership, M14_two_with_one_dead_cannot_shrink_without_a_leader) {
  Cluster cluster(2, kBase);
  cluster.elect(1);
  cluster.tick_all(3);
  cluster.crash(2);
  cluster.tick_all(60);
  CHECK_EQUAL(0, cluster.leader());
  CHECK(remove(cluster, 1, 2).status().code() == Code::kNotLeader);
}

TEST(Membership, a_removed_follower_is_told_that_its_removal_is_committed) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  cluster.member(3).disk_held = true;  // member 3 answers after the commit
  const Index removed = *remove(cluster, 1, 3);
  cluster.settle();
  CHECK(cluster.core(1).commit_index() >= removed);
  cluster.member(3).disk_held = false;
  cluster.settle();
  CHECK(cluster.core(3).commit_index() >= removed);
  // The leader sends it nothing after that.
  cluster.tick_all(3);
  cluster.tick(1, 10);
  CHECK_EQUAL(0, cluster.in_flight([](const Message& m) { return m.to == 3; }).size());
}

// A removed member continues to show the state at its removal, and nothing that came a moment later.
TEST(Membership, a_removed_follower_gets_nothing_that_is_proposed_after_its_removal_is_committed) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  const Index removed = *remove(cluster, 1, 3);
  cluster.settle();
  cluster.propose(1, "after");
  cluster.settle();
  cluster.tick_all(3);
  CHECK_EQUAL(removed, cluster.core(3).last().index);
  CHECK_EQUAL(removed, cluster.core(3).commit_index());
}

TEST(Membership, a_removed_follower_does_not_learn_that_what_came_behind_its_removal_is_committed) {
  Cluster cluster(3, kBase);
  cluster.elect(1);
  const Index removed = *remove(cluster, 1, 3);
  cluster.propose(1, "sent before the removal is committed");
  cluster.settle();
  cluster.tick_all(3);
  CHECK_EQUAL(removed + 1, cluster.core(1).commit_index());
  CHECK_EQUAL(removed + 1, cluster.core(3).last().index);
  CHECK_EQUAL(removed, cluster.core(3).commit_index());
  cluster.tick(1, 10);
  CHECK_EQUAL(0, cluster.in_flight([](const Message& m) { return m.to == 3; }).size());
}

// The leader closes the link when it does not know the member any more, and messages that still wait there
// are lost.
TEST(Membership, a_removed_follower_is_kept_until_what_tells_it_so_is_sent) {
  Cluster cluster(3, kBase);
  cluster.member(1).commit_timer_held = true;
  cluster.elect(1);
  const Index removed = *remove(cluster, 1, 3);
  cluster.settle();
  CHECK(cluster.core(3).commit_index() < removed);
  const auto tells_it = [&](const Message& m) {
    const auto* request = std::get_if<AppendRequest>(&m.body);
    return m.to == 3 && request != nullptr && request->commit >= removed;
  };
  for (int i = 0; i < 10 && cluster.in_flight(tells_it).empty(); i++) cluster.tick(1);
  CHECK_FALSE(cluster.in_flight(tells_it).empty());
  CHECK(cluster.core(1).has_follower(3));
  cluster.tick(1);
  CHECK_FALSE(cluster.core(1).has_follower(3));
}

}  // namespace dqlite::raft::membership
