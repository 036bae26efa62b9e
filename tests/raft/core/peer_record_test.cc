// A member's disk went back to an older state. The others remember what it had promised, and it does not vote
// before they could tell [A13].
#include <CppUTest/TestHarness.h>

#include "tests/raft/core/cluster.h"

namespace dqlite::raft {

TEST_GROUP(PeerRecord){};

// Members 1 and 3 confirmed an entry that member 2 lacks, and member 3 forgot it. If member 3 voted for
// member 2, the entry would be lost.
TEST(PeerRecord, A13_a_member_that_starts_votes_only_after_the_others_could_tell_what_it_forgot) {
  Cluster cluster(3);
  cluster.elect(1);
  const TestDisk older = cluster.member(3).disk;
  cluster.isolate(2);
  const EntryId acked = cluster.propose(1, "a");
  cluster.settle();
  CHECK_EQUAL(acked.index, cluster.core(1).commit_index());

  cluster.member(3).disk = older;
  cluster.hellos_held = true;
  cluster.restart(3);
  cluster.heal();
  cluster.isolate(1);
  cluster.time_out(2);
  cluster.settle();  // member 3 gets the vote request
  for (const NodeId other : {2, 1}) cluster.deliver_hello(other, 3);
  cluster.settle();
  CHECK(cluster.core(2).role() != Role::kLeader);

  cluster.heal();
  cluster.tick_all(5);
  CHECK_EQUAL(acked.term, cluster.member(2).disk.term_at(acked.index));
}

// Members 2 and 3 have equal logs, and member 3 has heard that a later entry is committed.
TEST(PeerRecord, A13_no_vote_for_a_candidate_that_lacks_what_was_heard_to_be_committed) {
  Cluster cluster(3);
  cluster.hellos_held = true;
  cluster.set_log(1, {1, 1, 2}, 2, 3);
  for (const NodeId id : {2, 3}) cluster.set_log(id, {1, 1}, 2, 2);
  for (const NodeId other : {1, 2}) cluster.deliver_hello(other, 3);
  cluster.isolate(1);
  cluster.time_out(2);
  cluster.settle();
  CHECK_EQUAL(0, cluster.leader());

  cluster.heal();
  cluster.elect(1);
  STRCMP_CONTAINS("1 1 2", cluster.log_of(2).c_str());
}

TEST(PeerRecord, A13_no_consent_to_a_loss_while_a_member_has_told_of_a_newer_log) {
  Cluster cluster(3);
  cluster.set_log(3, {1, 1}, 2, 2);
  const auto consents = [&cluster](EntryId end_of_1) {
    const HeardCommit committed{{3, 2}, 2};
    cluster.core(3).hello_received(
        1, PeerRecord{.term = 2, .last = end_of_1, .committed = committed, .promised = {}}, true);
    cluster.core(3).hello_received(2, PeerRecord{.term = 2, .last = {2, 1}, .committed = {}, .promised = {}},
                                   true);
    cluster.core(3).step({2, 3, 3, VoteRequest{.pre_vote = true, .last = {2, 1}}});
    cluster.collect(cluster.member(3));
    return !cluster
                .in_flight([](const Message& each) { return std::holds_alternative<VoteConsent>(each.body); })
                .empty();
  };
  CHECK_FALSE(consents({3, 2}));
  CHECK(consents({2, 1}));
}

// The new process of member 2 may have another disk, so two of five are known to have the entry.
TEST(PeerRecord, A13_a_follower_that_restarts_counts_only_with_what_it_confirms_again) {
  Cluster cluster(5);
  cluster.elect(1);
  for (const NodeId id : {3, 4, 5}) cluster.isolate(id);
  const EntryId entry = cluster.propose(1, "a");
  cluster.settle();
  cluster.heal();
  for (const NodeId id : {2, 4, 5}) cluster.isolate(id);
  cluster.core(1).hello_received(2, PeerRecord(), true);
  cluster.tick_all(6);
  CHECK_EQUAL(entry.term, cluster.member(3).disk.term_at(entry.index));
  CHECK(cluster.core(1).commit_index() < entry.index);

  cluster.heal();
  cluster.tick_all(6);
  CHECK_EQUAL(entry.index, cluster.core(1).commit_index());
}

TEST(PeerRecord, A13_a_question_to_a_new_leader_proves_no_stored_term) {
  Cluster cluster(3);
  cluster.core(1).step({2, 1, 7, ReadRequest{1}});
  CHECK(cluster.core(1).peer_record_for(2).promised == Promise());
  cluster.core(1).step({2, 1, 7, AppendResponse{}});
  CHECK(cluster.core(1).peer_record_for(2).promised == (Promise{7, 0}));
}

// All voters may have agreed that an entry is lost. A member that was away must not make it count as
// committed again.
TEST(PeerRecord, A13_who_passes_on_what_is_committed_leaves_the_term_in_which_it_was_known) {
  Cluster cluster(3);
  const HeardCommit committed{{50, 3}, 4};
  cluster.core(1).hello_received(2, PeerRecord{.term = 9, .last = {}, .committed = committed, .promised = {}},
                                 true);
  CHECK(cluster.core(1).peer_record_for(3).committed == committed);
  cluster.core(3).step({1, 3, 9, PromiseReport{committed}});
  CHECK(cluster.core(3).peer_record_for(2).committed == committed);
}

// Members 1 and 2 were restored and continued with an entry of term 3. Member 3 knows what was committed
// before, in term 2.
TEST(PeerRecord, A13_a_member_from_another_history_is_told_from_one_that_lags_or_has_only_heard) {
  Cluster cluster(3);
  cluster.set_log(1, {1, 1, 3}, 3, 3);
  const auto contradicts = [&cluster](EntryId last, EntryId committed, Term in) {
    return cluster.core(1).contradicts(
        {.term = in, .last = last, .committed = {committed, in}, .promised = {}});
  };
  CHECK(contradicts({3, 2}, {3, 2}, 2));
  CHECK(contradicts({5, 2}, {5, 2}, 2));
  CHECK_FALSE(contradicts({2, 1}, {5, 2}, 2));  // all voters may have agreed that it is lost
  CHECK_FALSE(contradicts({2, 1}, {2, 1}, 2));
  CHECK_FALSE(contradicts({5, 3}, {5, 3}, 3));
}

// If all members were restored to different moments and start one after another, a term could otherwise be
// used twice.
TEST(PeerRecord, A13_the_first_campaign_of_a_process_leaves_terms_out) {
  Cluster cluster(3);
  cluster.member(1).options.skipped_terms = 7;
  cluster.restart(1);
  cluster.elect(1);
  CHECK_EQUAL(8, cluster.core(1).term());
  cluster.isolate(1);
  cluster.elect(2);
  CHECK_EQUAL(9, cluster.core(2).term());
}

}  // namespace dqlite::raft
