// What the core does for the holders of read leases: early commits, and changes of the members that wait for a lease.
#include "tests/raft/core/membership_verbs.h"

namespace dqlite::raft {

// Member 1 leads, and member 2 holds a lease.
TEST_GROUP(LeaseHolders) {
  std::unique_ptr<Cluster> cluster;

  void form(int voters, const LeaseHolders& holders = {.members = {2}}) {
    cluster = std::make_unique<Cluster>(voters, membership::kBase);
    cluster->elect(1);
    cluster->core(1).set_lease_holders(holders);
  }
  // The leader hears no acknowledgement, so only the holder can commit the entry.
  Index propose_unheard() {
    cluster->lose = [](const Message& message) { return message.to == 1; };
    const Index index = cluster->propose(1, "a").index;
    cluster->settle();
    CHECK(cluster->core(1).commit_index() < index);
    return index;
  }
  bool has_committed(NodeId id, Index index) {
    return cluster->core(id).commit_index() >= index;
  }
  // Member 3 confirms the leader's rounds without storing the entry, and the leader does not hear the holder.
  Index commit_only_on_the_holder() {
    cluster->member(3).disk_held = true;
    cluster->cut_one_way(2, 1);
    const Index index = cluster->propose(1, "a").index;
    cluster->settle();
    CHECK(has_committed(2, index) && !has_committed(1, index));
    return index;
  }
  // Begins a read on the leader, and returns the number of its round.
  uint64_t read() {
    cluster->core(1).read(7, 0);
    cluster->collect(cluster->member(1));
    const uint64_t round = std::get<AppendRequest>(cluster->network.back().body).read_round;
    cluster->settle();
    return round;
  }
  void check_read_waits_for_member_3(Index index) {
    cluster->settle();
    CHECK(cluster->member(1).reads.empty());

    cluster->member(3).disk_held = false;
    cluster->settle();
    LONGS_EQUAL(1, cluster->member(1).reads.size());
    CHECK(cluster->member(1).reads[0].index >= index);
  }
  void answer_as_holder(const AppendResponse& response) {
    cluster->core(1).step({2, 1, cluster->core(1).term(), response});
    cluster->collect(cluster->member(1));
  }
};

TEST(LeaseHolders, a_holder_commits_what_it_and_the_leader_have_stored) {
  form(3);
  const Index index = propose_unheard();

  CHECK(has_committed(2, index));
  CHECK_FALSE(has_committed(3, index));
}

TEST(LeaseHolders, without_early_commit_a_holder_waits_for_the_leaders_commit) {
  form(3, {.members = {2}, .may_commit_early = false});
  CHECK_FALSE(has_committed(2, propose_unheard()));
}

TEST(LeaseHolders, F9_an_early_commit_needs_both_disks) {
  for (const NodeId slow : {1, 2}) {
    form(3);
    cluster->member(slow).disk_held = true;
    const Index index = propose_unheard();
    CHECK_FALSE(has_committed(2, index));

    cluster->member(slow).disk_held = false;
    cluster->settle();
    CHECK(has_committed(2, index));
  }
}

TEST(LeaseHolders, F9_two_of_four_or_five_voters_commit_nothing) {
  for (const int voters : {4, 5}) {
    form(voters);
    CHECK_FALSE(has_committed(2, propose_unheard()));
  }
}

TEST(LeaseHolders, F9_a_standby_commits_nothing) {
  form(4);
  CHECK(membership::set_role(*cluster, 1, 2, MemberRole::kStandby).is_ok());
  cluster->settle();

  CHECK_FALSE(has_committed(2, propose_unheard()));
}

TEST(LeaseHolders, F9_no_early_commit_during_a_change_of_the_members) {
  form(4);
  cluster->lose = [](const Message& message) { return message.to == 1; };
  const Result<Index> change = membership::remove(*cluster, 1, 4);
  propose_unheard();

  CHECK_FALSE(has_committed(2, *change));
}

TEST(LeaseHolders, F9_what_an_earlier_leader_has_stored_commits_nothing_of_the_next) {
  form(3);
  const Term term = cluster->core(1).term();
  const EntryId last = cluster->core(2).last();
  cluster->isolate(1);
  cluster->core(2).step({1, 2, term, LeaderStored{last.index + 1}});

  cluster->deliver(append(3, 2, term + 1, last, {command_entry(last.index + 1, term + 1)}));
  cluster->pump(2);
  CHECK_FALSE(has_committed(2, last.index + 1));
}

TEST(LeaseHolders, F9_an_entry_that_the_leader_has_not_sent_is_not_committed) {
  form(3);
  const Term term = cluster->core(1).term();
  const EntryId last = cluster->core(2).last();
  cluster->deliver(append(1, 2, term, last, {command_entry(last.index + 1, term)}));
  cluster->pump(2);

  cluster->deliver(append(3, 2, term + 1, last, {}));
  cluster->deliver({3, 2, term + 1, LeaderStored{last.index + 1}});
  CHECK_FALSE(has_committed(2, last.index + 1));
}

TEST(LeaseHolders, F9_a_read_waits_for_an_entry_that_only_the_holder_has_committed) {
  form(3);
  const Index index = commit_only_on_the_holder();

  read();
  check_read_waits_for_member_3(index);
}

TEST(LeaseHolders, F12_a_read_does_not_wait_for_an_entry_that_the_holder_cannot_store) {
  form(3);
  cluster->member(2).disk_held = cluster->member(3).disk_held = true;
  const Index index = cluster->propose(1, "a").index;
  cluster->settle();

  read();
  LONGS_EQUAL(1, cluster->member(1).reads.size());
  LONGS_EQUAL(index - 1, cluster->member(1).reads[0].index);
}

TEST(LeaseHolders, F9_the_round_of_a_vote_check_covers_an_early_commit) {
  form(3);
  const Index index = commit_only_on_the_holder();

  cluster->core(1).read(7, 0);
  (void)cluster->core(1).majority_answers_without(2);
  cluster->collect(cluster->member(1));
  check_read_waits_for_member_3(index);
}

TEST(LeaseHolders, F9_an_answer_to_an_earlier_round_does_not_show_what_the_holder_has_committed) {
  form(3);
  const uint64_t round = read();
  cluster->member(1).reads.clear();
  const Index index = commit_only_on_the_holder();

  read();
  answer_as_holder({.match = index - 1, .read_round = round});
  check_read_waits_for_member_3(index);
}

TEST(LeaseHolders, F9_a_rejection_does_not_show_what_the_holder_has_committed) {
  form(3);
  const Index index = commit_only_on_the_holder();

  answer_as_holder({.rejected = true, .match = index - 1, .read_round = read()});
  check_read_waits_for_member_3(index);
}

TEST(LeaseHolders, F9_an_answer_during_a_snapshot_does_not_show_what_the_holder_has_committed) {
  form(3);
  const Index index = commit_only_on_the_holder();

  answer_as_holder({.last = index, .read_round = read()});
  check_read_waits_for_member_3(index);
}

// The new process does not know that the entry is committed, and only heartbeats reach it.
TEST(LeaseHolders, F9_an_answer_after_a_restart_does_not_show_what_the_holder_has_committed) {
  form(3);
  const Index index = commit_only_on_the_holder();
  cluster->lose = [](const Message& message) {
    const auto* append = std::get_if<AppendRequest>(&message.body);
    return message.to == 2 && (append == nullptr || !append->entries.empty());
  };
  cluster->restart(2);
  cluster->heal();
  cluster->settle();
  CHECK_FALSE(has_committed(2, index));

  read();
  check_read_waits_for_member_3(index);
}

// The holder's answer no longer lets the leader commit the entry.
TEST(LeaseHolders, F9_a_read_waits_for_the_early_commit_of_a_holder_that_is_being_demoted) {
  form(3);
  const Index index = commit_only_on_the_holder();
  CHECK(membership::set_role(*cluster, 1, 2, MemberRole::kStandby).is_ok());
  cluster->heal();
  cluster->settle();

  read();
  check_read_waits_for_member_3(index);
}

TEST(LeaseHolders, a_holder_that_cannot_commit_early_is_told_of_each_commit_at_once) {
  form(5);
  cluster->member(1).commit_timer_held = true;
  const Index index = cluster->propose(1, "a").index;
  cluster->settle();

  CHECK(has_committed(2, index) && !has_committed(3, index));
}

TEST(LeaseHolders, F7_a_holder_gets_the_log_until_its_lease_has_ended) {
  form(4);
  CHECK(cluster->core(1).may_hold_lease(2));
  CHECK(membership::remove(*cluster, 1, 2).status().code() == Code::kBusy);
  CHECK(membership::set_role(*cluster, 1, 2, MemberRole::kSpare).status().code() == Code::kBusy);
  CHECK_FALSE(cluster->core(1).may_hold_lease(2));

  cluster->core(1).set_lease_holders({});
  CHECK(membership::remove(*cluster, 1, 2).is_ok());
}

TEST(LeaseHolders, F7_no_member_is_removed_while_older_leases_may_be_valid) {
  form(4, {.has_unknown = true});

  CHECK(membership::remove(*cluster, 1, 3).status().code() == Code::kBusy);
  CHECK(membership::set_role(*cluster, 1, 3, MemberRole::kStandby).is_ok());
}

TEST(LeaseHolders, a_removal_that_is_given_up_does_not_keep_the_lease_away) {
  form(4);
  CHECK_FALSE(membership::remove(*cluster, 1, 2).is_ok());

  cluster->tick_all(2 * cluster->member(1).options.election_ticks);
  CHECK(cluster->core(1).may_hold_lease(2));
}

TEST(LeaseHolders, F7_a_spare_gets_a_lease_only_when_its_new_role_is_committed) {
  form(4, {});
  CHECK(membership::set_role(*cluster, 1, 4, MemberRole::kSpare).is_ok());
  cluster->tick_all(2 * cluster->member(1).options.election_ticks);
  CHECK_FALSE(cluster->core(1).may_hold_lease(4));

  CHECK(membership::set_role(*cluster, 1, 4, MemberRole::kStandby).is_ok());
  CHECK_FALSE(cluster->core(1).may_hold_lease(4));
  cluster->settle();
  CHECK(cluster->core(1).may_hold_lease(4));
}

}  // namespace dqlite::raft
