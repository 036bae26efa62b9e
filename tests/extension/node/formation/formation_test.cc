// The rules of Formation that tests/sim/formation does not check.
#include "extension/node/formation/formation.h"

#include "tests/extension/fixture.h"

namespace dqlite::extension::formation {

TEST_GROUP(Formation) {
  using Kind = Request::Kind;
  using State = raft::NodeState;

  const base::Addresses list{{"a", 1}, {"b", 1}, {"c", 1}};
  Checks checks;
  std::optional<Formation> node;
  Deadline now{};

  void teardown() override {
    CHECK_FALSE(checks.has_failed());
  }

  Effect step(Event event) {
    return node->step(std::move(event), now += std::chrono::milliseconds(1));
  }
  // Lets the preparations of a request succeed, and returns the effect that follows them.
  Effect::Kind prepare(Request request) {
    request.began = now;
    for (;;) {
      const Effect effect = step(request);
      if (effect.is_last() || effect.kind == Effect::Kind::kNone || effect.kind == Effect::Kind::kAskArchive)
        return effect.kind;
      step(Ended{effect.kind, Status::ok()});
    }
  }
  void start_new(const std::string& archive = "") {
    node.emplace(Start{.plan = {.action = StartPlan::Action::kCreate, .archive = archive}, .voters = 3},
                 checks);
  }
  void start_joining() {
    node.emplace(Start{.plan = {.action = StartPlan::Action::kJoin}, .voters = 3, .target = list}, checks);
  }
  void lead(Observed seen) {
    seen.state = State::kLeader;
    seen.id = 1;
    step(std::move(seen));
    step(LeadershipChanged{2});
  }
  std::string cause_of(Kind kind) {
    return node->admit({.kind = kind}).cause.message();
  }
};

TEST(Formation, all_requests_of_a_joining_node_get_the_same_cause) {
  start_joining();
  step(Observed{.state = State::kJoining, .obstacle = "waiting for c:1"});
  for (const Kind kind : {Kind::kRead, Kind::kMembership, Kind::kOpenFile, Kind::kFound})
    STRCMP_CONTAINS("waiting for c:1", cause_of(kind).c_str());
}

TEST(Formation, a_complete_cluster_keeps_committing_when_members_leave) {
  start_joining();
  lead({.voters = 1});
  LONGS_EQUAL(0, node->commit_term());
  lead({.voters = 3});
  CHECK(step(Tick()).kind == Effect::Kind::kStoreMachines);
  lead({.voters = 1, .is_alone = true});
  LONGS_EQUAL(2, node->commit_term());
}

TEST(Formation, a_listed_replica_is_not_awaited_as_a_voter) {
  start_joining();
  lead({.voters = 1, .replicas = {"other:1"}});
  LONGS_EQUAL(0, node->commit_term());
  lead({.voters = 1, .replicas = {"c:1"}});
  LONGS_EQUAL(2, node->awaited_voters());
  lead({.voters = 1, .replicas = {"b:1", "c:1"}});
  LONGS_EQUAL(2, node->commit_term());
}

TEST(Formation, a_list_of_two_awaits_both_voters_also_after_a_restart) {
  const base::Addresses pair{{"a", 1}, {"b", 1}};
  for (const Start& start :
       {Start{.plan = {.action = StartPlan::Action::kJoin}, .voters = 3, .target = pair},
        Start{.voters = 3, .awaited_machines = 2, .join = pair}, Start{.voters = 3, .awaited_machines = 2}}) {
    node.emplace(start, checks);
    lead({.voters = 1});
    LONGS_EQUAL(0, node->commit_term());
    LONGS_EQUAL(2, node->awaited_voters());
    lead({.voters = 2});
    LONGS_EQUAL(2, node->commit_term());
    LONGS_EQUAL(0, node->awaited_voters());
  }
}

TEST(Formation, a_server_that_has_worked_alone_awaits_a_list_of_two_only_if_two_voters_are_wanted) {
  for (const size_t voters : {1U, 2U, 3U}) {
    node.emplace(Start{.voters = voters, .awaited_machines = 1, .join = {{"a", 1}, {"b", 1}}}, checks);
    lead({.voters = 1, .is_alone = true, .has_asked_listed = true});
    LONGS_EQUAL(voters == 2 ? 0 : 2, node->commit_term());
    lead({.voters = 1});
    LONGS_EQUAL(voters == 2 ? 2 : 0, node->awaited_machines());
  }
}

TEST(Formation, the_only_member_commits_nothing_while_join_leads_to_another_cluster) {
  node.emplace(Start{.voters = 3, .join = {{"b", 1}}}, checks);
  lead({.voters = 1, .is_alone = true});
  LONGS_EQUAL(0, node->commit_term());
  lead({.voters = 1, .is_alone = true, .has_asked_listed = true});
  LONGS_EQUAL(2, node->commit_term());
  lead({.voters = 1, .is_alone = true, .has_asked_listed = true, .other_cluster = "b:1 has another"});
  LONGS_EQUAL(0, node->commit_term());
  STRCMP_EQUAL("b:1 has another", cause_of(Kind::kCommit).c_str());

  CHECK(prepare({.kind = Kind::kForce}) == Effect::Kind::kAllowCommits);
  LONGS_EQUAL(2, node->commit_term());
}

TEST(Formation, neither_a_choice_of_files_nor_a_refused_order_ends_the_wait_for_voters) {
  start_joining();
  CHECK(prepare({.kind = Kind::kForce, .has_shared_names = true}) == Effect::Kind::kForce);
  LONGS_EQUAL(3, node->awaited_machines());
  CHECK(prepare({.kind = Kind::kForce}) == Effect::Kind::kForce);
  LONGS_EQUAL(0, node->awaited_machines());
  step(Ended{Effect::Kind::kForce, {Code::kRefused, "files differ"}});
  LONGS_EQUAL(3, step(Tick()).machines);
}

TEST(Formation, a_node_may_found_after_a_refused_dqlite_join) {
  start_new();
  CHECK(prepare({.kind = Kind::kJoin, .targets = list}) == Effect::Kind::kJoin);
  CHECK(prepare({.kind = Kind::kFound}) == Effect::Kind::kNone);
  step(Ended{Effect::Kind::kJoin, {Code::kRefused, "it is this node's own address"}});
  CHECK(prepare({.kind = Kind::kFound}) == Effect::Kind::kFound);
}

TEST(Formation, only_the_first_open_waits_for_a_silent_archive) {
  start_new("/store");
  CHECK(prepare({.kind = Kind::kOpen}) == Effect::Kind::kAskArchive);
  CHECK(node->admit({.kind = Kind::kOpen, .began = now}).kind == Verdict::Kind::kWait);
  step(Request{.kind = Kind::kOpen, .has_timed_out = true});

  CHECK(node->admit({.kind = Kind::kOpen, .began = now + std::chrono::seconds(1)}).kind ==
        Verdict::Kind::kProceed);
  STRCMP_CONTAINS("timed out", cause_of(Kind::kRead).c_str());
  step(ArchiveAnswered{raft::Index{0}});
  STRCMP_EQUAL("", cause_of(Kind::kRead).c_str());
}

// After any other refusal, the statement waits before it reads, and so never asks to found.
TEST(Formation, a_write_that_begins_just_after_a_denial_of_the_archive_is_refused) {
  start_new("/store");
  CHECK(prepare({.kind = Kind::kFound}) == Effect::Kind::kAskArchive);
  step(ArchiveAnswered{Status(Code::kNotLeader, "403"), true});
  CHECK(prepare({.kind = Kind::kFound}) == Effect::Kind::kNone);

  now += std::chrono::minutes(1);
  CHECK(prepare({.kind = Kind::kFound}) == Effect::Kind::kAskArchive);
  step(ArchiveAnswered{Status(Code::kNotLeader, "the archive has data")});
  CHECK(node->admit({.kind = Kind::kRead}).kind == Verdict::Kind::kWait);
}

TEST(Formation, a_member_never_asks_the_archive) {
  node.emplace(Start{.plan = {.archive = "/store", .restore = {"required"}}, .voters = 3, .takes_over = true},
               checks);
  CHECK(step(Tick()).kind == Effect::Kind::kNone);
  for (const Kind kind : {Kind::kOpen, Kind::kRead, Kind::kFound, Kind::kRestore})
    CHECK(node->admit({.kind = kind}).kind == Verdict::Kind::kProceed);
}

TEST(Formation, only_a_file_that_is_older_than_its_cluster_is_early) {
  start_joining();
  step(FileOpened{"early.db", false});
  lead({.voters = 3});
  step(FileOpened{"late.db", true});
  CHECK(node->is_early_file("early.db"));
  CHECK_FALSE(node->is_early_file("late.db"));
}

TEST(Formation, a_member_that_becomes_new_fails_the_check) {
  Checks own;
  node.emplace(Start{.voters = 3}, own);
  step(Observed{.state = State::kNew});
  CHECK(own.has_failed());
  CHECK(Checks::take_process_failure() != nullptr);
}

}  // namespace dqlite::extension::formation
