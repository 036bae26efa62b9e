#include "extension/node/health/failover.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::extension {

// Member 1 leads three voters. Member 2 holds the lock, and the others wait.
TEST_GROUP(FailoverAnswer) {
  HealthFacts facts;
  raft::NodeStatus& status = facts.status;

  void setup() override {
    status.node_state = raft::NodeState::kLeader;
    status.leader = 1;
    for (raft::NodeId id = 1; id <= 3; id++) add_voter();
    status.members[0].is_self = status.members[0].is_leader = true;
    status.locks.push_back(
        {{.name = "app", .fence = {5, 6}, .member = 2, .waiters = {{1, "n1", true}, {3, "n3", true}}}, true});
  }
  void add_voter() {
    raft::Member& member = status.members.emplace_back().member;
    member.id = status.members.size();
    member.address = "n" + std::to_string(member.id);
    member.role = raft::MemberRole::kVoter;
  }
  codec::LockView& lock() {
    return status.locks[0].view;
  }
  void expect(const char* text) {
    STRCMP_EQUAL(text, failover_of(status, judge_services(status)).text().c_str());
  }
};

TEST(FailoverAnswer, the_other_voters_must_be_a_majority_that_can_store) {
  expect("yes");
  status.members[1].has_trouble = true;
  expect("yes");
  status.members[2].has_trouble = true;
  expect("no: the database would have no majority, because n3 is not ready, or its disk is full");

  add_voter();
  add_voter();
  expect("yes");
  status.members[4].silent_ms = 5000;
  expect(
      "no: the database would have no majority, because n3 is not ready, or its disk is full, and n5 is not responding");
}

TEST(FailoverAnswer, there_is_none_during_a_failover) {
  status.members[1].silent_ms = 5000;
  expect("no: the active machine, n2, is not responding");
  status.members[1].silent_ms = 0;
  lock().report.service = codec::RunReport::Service::kStarting;
  expect("no: the program of the lock 'app' does not serve yet");
}

TEST(FailoverAnswer, without_locks_the_leader_is_the_active_machine) {
  status.locks.clear();
  status.members[1].silent_ms = 5000;
  expect("no: the database would have no majority, because n2 is not responding");

  status.members[1].member.role = raft::MemberRole::kStandby;
  expect("no: the database needs three voters, and has 2");
  status.members.resize(1);
  expect("no: this is the only machine");
  status.leader = 0;
  expect("no: no leader is known");
}

TEST(FailoverAnswer, a_program_needs_a_ready_waiter_on_another_machine) {
  lock().waiters = {{2, "n2", true}, {3, "n3", false}};
  expect("no: the launcher on n3 waits for the lock 'app', but its node or its files are not ready");
  lock().waiters.pop_back();
  expect("no: no launcher on another machine waits for the lock 'app'");
}

TEST(FailoverAnswer, a_waiter_reports_only_what_would_stop_the_program) {
  status.identity.node_id = 3;
  facts.files_warnings = {{.text = "a is not protected", .left_by_lock = "app", .lost_with_lock = "app"}};
  STRCMP_EQUAL("", files_problem_of(facts, "app").c_str());

  facts.files_warnings.push_back({.text = "its disk is full; free some space", .lost_with_lock = "app"});
  STRCMP_EQUAL("its disk is full", files_problem_of(facts, "app").c_str());

  status.identity.node_id = 2;
  STRCMP_EQUAL("a is not protected", files_problem_of(facts, "app").c_str());
}

TEST(FailoverAnswer, one_fit_waiter_is_enough) {
  lock().waiters[0].obstacle = "app is missing";
  expect("yes");
  lock().waiters[1].obstacle = "its last run there has failed";
  expect("no: no waiting machine is fit to run the program of the lock 'app'; on n1, app is missing");
}

TEST(FailoverAnswer, the_remaining_voters_must_reach_each_other_in_both_directions) {
  lock().waiters[1].unreached = {2};
  expect("yes");
  lock().waiters[1].unreached = {1};
  expect("no: the remaining machines would have no majority, because n1 and n3 cannot reach each other");

  add_voter();
  add_voter();
  expect("yes");
}

TEST(FailoverAnswer, a_service_without_launchers_has_none) {
  lock() = {.name = "app", .report = {.service = codec::RunReport::Service::kStopped}};
  expect("no: the service of the lock 'app' is stopped");
  CHECK(judge_services(status).at(0).lock.service == ServiceState::kStopped);

  lock().report = {.service = codec::RunReport::Service::kFailing, .problem = "no launcher runs"};
  expect("no: nobody holds the lock 'app'");
  STRCMP_EQUAL("no launcher runs", judge_services(status).at(0).lock.service_problem.c_str());
}

TEST(FailoverAnswer, unprotected_files_of_the_holder_and_a_broken_forwarder_count) {
  lock().forward_problem = "cannot listen on :80";
  expect("no: a launcher of the lock 'app' cannot listen on :80");

  facts.files_warnings = {{.text = "other"},
                          {.text = "a is not protected: it is large; move it", .lost_with_lock = "app"}};
  lock().report.files_problem = files_problem_of(facts, "app");
  expect("no: a is not protected: it is large");
}

}  // namespace dqlite::extension
