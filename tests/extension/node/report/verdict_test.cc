#include "extension/node/report/verdict.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::extension {

// Of three ready voters, the first holds the lock, and the second leads.
TEST_GROUP(ReportVerdict) {
  ClusterReport report;
  std::vector<MemberReport>& members = report.members;

  void setup() override {
    for (int i = 0; i < 3; i++) add_voter();
    members[1].state = ReportedState::kLeader;
    report.locks.push_back({.name = "app", .holder = 1, .address = "n1"});
  }
  void add_voter() {
    members.push_back({.address = "n" + std::to_string(members.size() + 1),
                       .role = ReportedRole::kVoter,
                       .state = ReportedState::kFollower,
                       .is_ready = true,
                       .own = {.failover = Failover()}});
  }
  static void lose(MemberReport & member) {
    member.state = ReportedState::kUnreachable;
    member.own = {};
  }
  void expect_failover(const char* text) const {
    const std::optional<Failover> failover = judge_failover(report);
    STRCMP_EQUAL(text, failover ? failover->text().c_str() : "none");
  }
  [[nodiscard]] bool needs(const char* command) const {
    return !is_needless({{"run", command}}, report);
  }
};

TEST(ReportVerdict, a_node_without_a_leader_adopts_no_promise_of_a_failover) {
  members[0].is_self = true;
  members[0].own.failover = {"no leader is known"};
  expect_failover("yes");

  members[0].state = ReportedState::kLeaderless;
  expect_failover("no: no leader is known");
}

TEST(ReportVerdict, the_leaders_answer_on_failover_counts_and_otherwise_a_followers) {
  for (MemberReport& each : members) each.own.failover = {"says " + each.address};
  expect_failover("no: says n2");

  members[1].state = members[0].state = ReportedState::kLeaderless;
  expect_failover("no: says n3");
  for (MemberReport& each : members) each.own = {};
  expect_failover("none");
}

TEST(ReportVerdict, a_failed_request_to_the_active_machine_overrules_a_yes) {
  expect_failover("yes");
  lose(members[0]);
  expect_failover("no: the active machine, n1, is not responding");
  members[0].role = ReportedRole::kStandby;
  expect_failover("no: the active machine, n1, is not responding");

  members[1].own.failover = {"the leader's cause"};
  expect_failover("no: the leader's cause");
}

TEST(ReportVerdict, a_failed_request_to_another_member_counts_if_the_majority_needs_it) {
  lose(members[2]);
  expect_failover("no: the database would have no majority, because n3 is not responding");
  add_voter();
  add_voter();
  expect_failover("yes");

  members[3].role = members[4].role = ReportedRole::kStandby;
  members[2].state = ReportedState::kFollower;
  lose(members[3]);
  expect_failover("yes");
}

TEST(ReportVerdict, a_cluster_is_not_healthy_if_a_voter_has_sent_no_report) {
  members[0].is_ready.reset();
  CHECK_FALSE(is_healthy(report));
}

TEST(ReportVerdict, a_cluster_is_healthy_unless_a_member_is_not_ready_or_reports_a_failure) {
  members[0].own.advice.emplace().emplace_back().text = "only a warning";
  CHECK(is_healthy(report));

  members[2].is_ready = false;
  CHECK_FALSE(is_healthy(report));
  members[2].role = ReportedRole::kSpare;
  CHECK(is_healthy(report));

  members[0].own.advice->at(0).is_failure = true;
  CHECK_FALSE(is_healthy(report));
  CHECK_FALSE(is_healthy({{{.state = ReportedState::kNew, .is_ready = true}}}));
}

TEST(ReportVerdict, a_recovery_is_needless_while_any_member_leads) {
  CHECK_FALSE(needs("recover"));
  members[1].state = ReportedState::kLeaderless;
  CHECK(needs("recover"));
}

TEST(ReportVerdict, a_copy_that_progresses_makes_advice_on_voters_needless) {
  CHECK(needs("found") && needs("role n3 voter"));
  members[2].copy_progress = "copying";
  CHECK(!needs("found") && !needs("role n3 voter") && needs("remove n3"));
  members[2].copy_obstacle = "no space";
  CHECK(needs("found") && needs("role n3 voter"));
}

}  // namespace dqlite::extension
