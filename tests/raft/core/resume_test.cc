// A restarted leader leads again. Time passes only where a test ticks.
#include <CppUTest/TestHarness.h>

#include "tests/raft/core/cluster.h"

namespace dqlite::raft {

TEST_GROUP(Resume) {
  Cluster cluster{3};

  void setup() override {
    cluster.elect(1);
  }
  void teardown() override {
    STRCMP_EQUAL("", cluster.observer.violation.c_str());
  }

  void replace_process(NodeId id) {
    cluster.crash(id);
    cluster.member(id).disk_held = false;
    cluster.restart(id);
    cluster.collect(cluster.member(id));
  }
  EntryId send_without_storing() {
    cluster.member(1).disk_held = true;
    const EntryId entry = cluster.propose(1, "only sent");
    cluster.settle();
    return entry;
  }
  // Returns the entry that member 1 has lost. The followers do not know that it is committed, and get no hello from member 1.
  EntryId ask_for_votes_with_shorter_log() {
    cluster.member(1).commit_timer_held = true;
    const EntryId entry = send_without_storing();
    cluster.hellos_held = true;
    replace_process(1);
    for (const NodeId id : {2, 3}) cluster.deliver_hello(id, 1);
    CHECK(cluster.core(1).role() == Role::kPreCandidate);
    return entry;
  }
};

TEST(Resume, a_restarted_leader_leads_again) {
  replace_process(1);
  cluster.settle();
  CHECK_EQUAL(1, cluster.leader());
}

TEST(Resume, a_leader_that_may_not_resume_asks_for_no_votes) {
  cluster.member(1).options.resumes_leadership = false;
  replace_process(1);
  CHECK(cluster.network.empty());
}

TEST(Resume, a_restarted_follower_asks_for_no_votes) {
  replace_process(2);
  CHECK(cluster.in_flight([](const Message& message) { return message.from == 2; }).empty());
}

TEST(Resume, a_lost_request_is_repeated_with_the_next_tick) {
  replace_process(1);
  cluster.drop_all();
  cluster.tick_all();
  CHECK_EQUAL(1, cluster.leader());
}

TEST(Resume, A13_it_hears_all_others_first) {
  cluster.hellos_held = true;
  replace_process(1);
  for (NodeId id = 2; id <= 3; id++) {
    CHECK(cluster.network.empty());
    cluster.deliver_hello(id, 1);
  }
  cluster.settle();
  CHECK_EQUAL(1, cluster.leader());
}

TEST(Resume, entries_that_it_had_only_sent_are_returned_to_it) {
  send_without_storing();
  cluster.cut(1, 2);
  const EntryId last = send_without_storing();
  cluster.heal();
  replace_process(1);
  CHECK_EQUAL(last.index - 2, cluster.core(1).last().index);
  cluster.settle();
  CHECK_EQUAL(1, cluster.leader());
  CHECK_EQUAL(last.index + 1, cluster.core(1).applied_index());
}

TEST(Resume, entries_are_returned_in_answer_to_its_request_for_votes) {
  const EntryId last = ask_for_votes_with_shorter_log();
  cluster.settle();
  CHECK_EQUAL(1, cluster.leader());
  CHECK_EQUAL(last.index + 1, cluster.core(1).applied_index());
}

TEST(Resume, returned_entries_that_do_not_continue_the_log_are_ignored) {
  replace_process(1);
  const EntryId last = cluster.core(1).last();
  const auto [index, term] = last;
  for (const ReturnedEntries& returned :
       {ReturnedEntries{last, {command_entry(index + 2, term)}},
        ReturnedEntries{last, {command_entry(index + 1, term + 1)}},
        ReturnedEntries{{index + 1, term}, {command_entry(index + 2, term)}}, ReturnedEntries{last, {}}}) {
    cluster.deliver({2, 1, term, returned});
    CHECK(cluster.core(1).last() == last);
  }
}

TEST(Resume, G52_messages_of_its_campaign_that_come_late_change_nothing) {
  send_without_storing();
  std::vector<Message> late;
  cluster.lose = [&](const Message& message) {
    late.push_back(message);
    return false;
  };
  replace_process(1);
  cluster.settle();
  cluster.lose = nullptr;
  const EntryId last = cluster.core(1).last();
  CHECK_FALSE(late.empty());
  for (const Message& message : late) cluster.deliver(message);
  cluster.settle();
  for (NodeId id = 1; id <= 3; id++) {
    CHECK_EQUAL(1, cluster.core(id).leader());
    CHECK_EQUAL(last.term, cluster.core(id).term());
    CHECK(cluster.core(id).last() == last);
  }
}

TEST(Resume, G53_a_leader_that_was_away_for_long_does_not_disturb_the_next) {
  cluster.crash(1);
  cluster.tick_all(100);
  const NodeId next = cluster.leader();
  const Term term = cluster.core(next).term();
  cluster.restart(1);
  cluster.tick_all(5);
  CHECK_EQUAL(next, cluster.core(1).leader());
  CHECK_EQUAL(term, cluster.core(next).term());
}

}  // namespace dqlite::raft
