#include "extension/node/health/health.h"

#include <CppUTest/TestHarness.h>

#include <algorithm>
#include <string>

#include "extension/node/health/node_condition.h"
#include "extension/node/health/warning_delay.h"
#include "extension/server/http/endpoints.h"

using dqlite::extension::assess_health;
using dqlite::extension::Health;
using dqlite::extension::HealthFacts;
using dqlite::extension::joined;
using dqlite::extension::WarningDelay;
using dqlite::raft::Fitness;
using dqlite::raft::MemberRole;
using dqlite::raft::NodeState;
namespace http = dqlite::extension::http;

namespace {

// Returns the facts of member a:1 of three healthy voters. If it follows, b:1 leads.
HealthFacts healthy_member(NodeState node_state) {
  HealthFacts facts;
  facts.directory = "/my app";
  facts.is_caught_up = true;
  facts.status.node_state = node_state;
  for (const char* address : {"a:1", "b:1", "c:1"}) {
    dqlite::raft::MemberStatus& member = facts.status.members.emplace_back();
    member.member.address = address;
    member.member.role = MemberRole::kVoter;
    member.is_self = facts.status.members.size() == 1;
    member.is_leader = member.member.address == (node_state == NodeState::kLeader ? "a:1" : "b:1") &&
                       node_state != NodeState::kLeaderless;
    if (member.is_leader) facts.status.leader_address = address;
  }
  return facts;
}

enum class Serves : uint8_t { kAll, kReads, kNothing, kHasEnded };

struct HealthRow {
  NodeState node_state;
  void (*change)(HealthFacts&);
  Serves serves;
  const char* warning;  // a part of it; empty if there must be none
  Fitness fitness = Fitness::kFit;
};

using enum NodeState;
using enum Serves;

// clang-format off
const HealthRow kHealthRows[] = {
  {kLeader, [](HealthFacts&) {}, kAll, ""},
  {kFollower, [](HealthFacts&) {}, kAll, ""},
  {kNew, [](HealthFacts&) {}, kAll, ""},
  {kNew, [](HealthFacts& f) { f.membership_obstacle = "the join has failed"; }, kNothing, "the join has failed"},
  {kNew, [](HealthFacts& f) { f.is_founding = true; }, kNothing, ""},
  {kNew, [](HealthFacts& f) { f.is_adopting = true; }, kNothing, ""},
  {kLeader, [](HealthFacts& f) { f.is_founding = true; }, kAll, ""},
  {kLeader, [](HealthFacts& f) { f.is_adopting = true; }, kNothing, ""},
  {kFollower, [](HealthFacts& f) { f.is_adopting = true; }, kNothing, ""},
  {kJoining, [](HealthFacts& f) { f.membership_obstacle = f.status.warning = "waiting for b:1"; }, kNothing, "waiting for b:1"},
  {kLeaderless, [](HealthFacts& f) { f.status.departure = "b:1 left"; }, kNothing, "b:1 left"},
  {kLeader, [](HealthFacts& f) { f.status.departure = "b:1 left"; }, kNothing, "b:1 left"},
  {kLeader, [](HealthFacts& f) { f.status.members.pop_back(); f.status.members[1].member.role = MemberRole::kStandby; }, kAll, "one disk"},
  {kFollower, [](HealthFacts& f) { f.status.members.pop_back(); f.status.members[0].member.role = MemberRole::kStandby; }, kAll, "one disk"},
  {kLeader, [](HealthFacts& f) { f.status.members.pop_back(); f.status.members[1].member.role = MemberRole::kStandby; f.status.identity.voters = 1; }, kAll, ""},
  {kLeader, [](HealthFacts& f) { f.status.members.pop_back(); }, kAll, ""},
  {kRemoved, [](HealthFacts& f) { f.status.warning = "was removed"; }, kNothing, "was removed"},
  {kPoisoned, [](HealthFacts& f) { f.status.fault = "sync failed"; }, kHasEnded, "sync failed"},
  {kStopped, [](HealthFacts& f) { f.status.age_ms = 9000; }, kHasEnded, ""},

  {kFollower, [](HealthFacts& f) { f.is_caught_up = false; }, kNothing, ""},
  {kFollower, [](HealthFacts& f) { f.status.snapshot_size = f.status.behind_ms = 9000; }, kNothing, ""},
  {kFollower, [](HealthFacts& f) { f.status.behind_ms = 2999; }, kAll, ""},
  {kFollower, [](HealthFacts& f) { f.status.behind_ms = 3000; }, kNothing, "waiting for 3 s"},
  {kLeader, [](HealthFacts& f) { f.status.behind_ms = 3000; }, kNothing, "waiting for 3 s"},
  {kFollower, [](HealthFacts& f) { f.status.log_stall_ms = f.status.behind_ms = 4000; }, kNothing, "check this node's disk"},
  {kLeader, [](HealthFacts& f) { f.status.age_ms = 3000; }, kNothing, "has not run for 3 s"},
  {kLeader, [](HealthFacts& f) { f.status.warning = "little space"; }, kAll, "little space"},
  {kLeader, [](HealthFacts& f) { f.status.log_full = "no space"; }, kNothing, "no space"},
  {kFollower, [](HealthFacts& f) { f.status.corruption = "page 7"; }, kNothing, "page 7"},

  {kFollower, [](HealthFacts& f) { f.status.members[1].misses_large_packets = true; }, kReads, "MTU"},
  {kFollower, [](HealthFacts& f) { f.status.members[2].misses_large_packets = true; }, kAll, "MTU"},
  {kLeader, [](HealthFacts& f) { f.status.members[2].misses_large_packets = true; }, kAll, "MTU"},

  {kLeaderless, [](HealthFacts& f) { f.status.leaderless_ms = 1999; }, kAll, ""},
  {kLeaderless, [](HealthFacts& f) { f.is_caught_up = false; }, kNothing, ""},
  {kLeaderless, [](HealthFacts& f) { f.status.leaderless_ms = 2000; }, kNothing, "no leader is known"},
  {kLeaderless, [](HealthFacts& f) { f.status.leaderless_ms = f.status.members[2].silent_ms = 2000; }, kNothing, "c:1 is not responding"},
  {kLeaderless, [](HealthFacts& f) {
     f.status.leaderless_ms = 2000;
     f.status.members[1].is_refused = true;
     f.status.members[1].problem = "another key";
   }, kNothing, "another key"},
  {kLeaderless, [](HealthFacts& f) {
     f.status.leaderless_ms = 9000;
     f.status.members[0].member.role = MemberRole::kSpare;
   }, kNothing, ""},
  {kFollower, [](HealthFacts& f) { f.status.members[2].silent_ms = 9000; }, kAll, "then run: dqlite-ctl remove c:1 --database '/my app'"},
  {kLeader, [](HealthFacts& f) { f.status.members[1].silent_ms = f.status.members[2].silent_ms = 2000; }, kAll, "start it; c:1"},
  {kLeader, [](HealthFacts& f) { f.notices = {"no encryption"}; }, kAll, ""},
  {kFollower, [](HealthFacts& f) { f.status.members.pop_back(); f.status.members[0].member.role = MemberRole::kStandby; f.is_empty = true; }, kAll, ""},
  {kLeader, [](HealthFacts& f) { f.missing_voters = "3 must vote"; }, kNothing, "run: dqlite-ctl found", Fitness::kWaiting},
  {kLeader, [](HealthFacts& f) { f.status.members.resize(1); f.status.corruption = "page 7"; }, kNothing, "no other member to repair from"},
  {kFollower, [](HealthFacts& f) { f.status.members[1].silent_ms = 2000; }, kNothing, "b:1, is not responding"},
  {kFollower, [](HealthFacts& f) { f.status.is_leader_unfit = true; }, kReads, "b:1, cannot commit"},

  {kLeader, [](HealthFacts& f) { f.expired_certificate = "expired"; }, kAll, "expired", Fitness::kUnfit},
  {kFollower, [](HealthFacts& f) { f.expired_certificate = "expired"; }, kReads, "expired", Fitness::kUnfit},
  {kLeader, [](HealthFacts& f) { f.storage_faults = {"", "replaced"}; }, kNothing, "replaced", Fitness::kUnfit},
  {kFollower, [](HealthFacts& f) { f.database_faults = {"replaced"}; }, kNothing, "replaced", Fitness::kUnfit},
  {kFollower, [](HealthFacts& f) { f.storage_faults = {"replaced"}; }, kNothing, "replaced", Fitness::kUnfit},
  {kLeader, [](HealthFacts& f) { f.missing_voters = "3 must vote"; }, kNothing, "3 must vote", Fitness::kWaiting},
  {kLeader, [](HealthFacts& f) { f.problems = {"no guests"}; }, kNothing, "no guests"},
  {kLeader, [](HealthFacts& f) { f.warnings = {"a long reader"}; }, kAll, "a long reader"},
  {kLeader, [](HealthFacts& f) { f.open_writes = {{"app.db", "process 7", std::chrono::seconds(9)}}; }, kAll, ""},
  {kLeader, [](HealthFacts& f) { f.open_writes = {{"app.db", "process 7", std::chrono::hours(1)}}; }, kAll, "app.db: process 7"},
  {kFollower, [](HealthFacts& f) { f.open_writes = {{"app.db", "process 7", std::chrono::hours(1)}}; }, kAll, "app.db: process 7"},
  {kLeader, [](HealthFacts& f) { f.storage_faults = f.problems = f.warnings = {""}; }, kAll, ""},
};
// clang-format on

// Returns what the checks answer and what else follows from the facts, as a text that a failure shows.
std::string health_outcome(size_t row, bool health, bool ready, bool replica, Fitness fitness,
                           const std::string& warning) {
  const auto word = [](bool is_so, const char* name) {
    return std::string(is_so ? " " : " not ") + name + ",";
  };
  return "row " + std::to_string(row) + ":" + word(health, "live") + word(ready, "ready") +
         word(replica, "replica") + word(fitness == Fitness::kFit, "fit") +
         word(fitness == Fitness::kUnfit, "handing over") + " warning: " + warning;
}

}  // namespace

TEST_GROUP(Health){};

TEST(Health, every_row_of_the_table_holds) {
  for (size_t i = 0; i < std::size(kHealthRows); i++) {
    const HealthRow& row = kHealthRows[i];
    HealthFacts facts = healthy_member(row.node_state);
    row.change(facts);
    const Health health = assess_health(facts);
    const std::string warning = joined(health.warnings);
    const bool names_cause = *row.warning != '\0' && warning.find(row.warning) != std::string::npos;
    const std::string expected =
        health_outcome(i, row.serves != kHasEnded, row.serves == kAll,
                       row.node_state == kFollower && row.serves <= kReads, row.fitness, row.warning);
    const std::string found = health_outcome(i, http::check_health(facts.status, health).code == 200,
                                             http::check_readiness(facts.status, health, {}).code == 200,
                                             http::check_replica(facts.status, health, {}).code == 200,
                                             health.fitness, names_cause ? row.warning : warning);
    CHECK_EQUAL(expected, found);
  }
}

TEST(Health, late_reads_concern_only_load_balancers) {
  HealthFacts facts = healthy_member(kFollower);
  facts.status.has_late_reads = true;
  const Health health = assess_health(facts);
  CHECK(health.is_ready && health.is_current && health.warnings.empty());
  LONGS_EQUAL(200, http::check_health(facts.status, health).code);
  LONGS_EQUAL(503, http::check_readiness(facts.status, health, {}).code);
  LONGS_EQUAL(503, http::check_replica(facts.status, health, {}).code);
}

TEST(Health, the_leader_names_a_slow_member_with_its_delay_and_stays_ready) {
  HealthFacts facts = healthy_member(kLeader);
  facts.status.members[2].commit_delay = std::chrono::microseconds(82500);
  CHECK(assess_health(facts).warnings.empty());

  facts.status.members[2].is_too_slow_for_lease = true;
  const Health health = assess_health(facts);
  CHECK(health.is_ready);
  STRCMP_CONTAINS("c:1 delays commits", joined(health.warnings).c_str());
  STRCMP_CONTAINS("83 ms", joined(health.warnings).c_str());
}

TEST(Health, a_cause_that_is_reported_twice_is_named_once) {
  HealthFacts facts = healthy_member(kLeader);
  facts.status.warning = "page 7; no space";
  facts.status.corruption = "page 7";
  facts.status.log_full = "no space";
  const Health health = assess_health(facts);
  CHECK_EQUAL(facts.status.warning, joined(health.warnings));
  CHECK_EQUAL(facts.status.warning, health.summary);
}

TEST(Health, the_only_member_of_a_join_list_is_told_of_its_one_disk_without_a_warning) {
  HealthFacts facts = healthy_member(kLeader);
  facts.status.members.resize(1);
  CHECK(assess_health(facts).advice.empty());
  facts.is_meant_to_join = true;
  const Health health = assess_health(facts);
  CHECK(health.warnings.empty());
  STRCMP_CONTAINS("commits are on one disk", health.advice.at(0).text.c_str());
}

TEST(Health, two_members_with_one_voter_are_a_failure_until_that_is_chosen) {
  for (const NodeState state : {kLeader, kFollower}) {
    HealthFacts facts = healthy_member(state);
    facts.status.members.pop_back();
    const auto fails = [&facts] {
      return std::ranges::any_of(assess_health(facts).advice, &dqlite::extension::Advice::is_failure);
    };
    CHECK_FALSE(fails());

    dqlite::raft::MemberStatus& standby = facts.status.members[state == kLeader ? 1 : 0];
    standby.member.role = MemberRole::kStandby;
    for (const uint32_t voters : {1U, 2U, 5U, 3U}) {
      facts.status.identity.voters = voters;
      CHECK_EQUAL(state == kLeader && voters > 2, fails());
      CHECK(assess_health(facts).is_ready);
    }

    standby.member.pinned = true;
    facts.is_empty = true;
    CHECK_EQUAL(state == kLeader, fails());
    standby.replica.is_standby = true;
    CHECK_FALSE(fails());
  }
}

TEST(Health, found_is_advised_only_if_a_machine_is_missing_or_its_copy_has_stalled) {
  HealthFacts facts = healthy_member(kLeader);
  facts.missing_voters = "waiting for voters";
  auto& members = facts.status.members;
  members[1].member.role = members[2].member.role = MemberRole::kStandby;
  members[1].copy.is_copying = true;
  CHECK_EQUAL(std::string(""), assess_health(facts).advice.back().command);

  members[1].copy.obstacle = "the copy has stalled";
  CHECK_EQUAL(std::string("found"), assess_health(facts).advice.back().command);

  members[1].copy.obstacle.clear();
  members.pop_back();
  CHECK_EQUAL(std::string("found"), assess_health(facts).advice.back().command);

  facts.awaited_voters = 2;
  CHECK_EQUAL(std::string(""), assess_health(facts).advice.back().command);
}

TEST(Health, recovery_is_not_advised_while_a_responding_member_has_a_leader) {
  HealthFacts facts = healthy_member(kLeaderless);
  facts.status.leaderless_ms = 9000;
  facts.status.lacks_entries = true;
  CHECK_EQUAL(std::string("recover"), assess_health(facts).advice.back().command);
  facts.status.members[1].has_leader = true;
  CHECK_EQUAL(std::string(""), assess_health(facts).advice.back().command);
  facts.status.members[1].silent_ms = 2000;
  CHECK_EQUAL(std::string("recover"), assess_health(facts).advice.back().command);
  facts.status.members[1].misses_large_packets = true;
  CHECK_EQUAL(std::string(""), assess_health(facts).advice.back().command);
}

TEST(Health, node_without_a_leader_names_the_machines_to_start) {
  HealthFacts facts = healthy_member(kLeaderless);
  auto& members = facts.status.members;
  members.emplace_back().member = {4, 4, "d:1", MemberRole::kStandby};
  facts.status.leaderless_ms = members[1].silent_ms = members[2].silent_ms = members[3].silent_ms = 2000;
  STRCMP_CONTAINS("start b:1, c:1 and, if that is not enough, d:1;", assess_health(facts).summary.c_str());

  members[1].silent_ms = 0;
  facts.status.awaits_entries = true;
  facts.status.warning = "this node is behind";
  STRCMP_CONTAINS("start c:1, d:1;", assess_health(facts).warnings.front().c_str());
  CHECK_EQUAL(std::string(""), assess_health(facts).advice.back().command);

  facts.status.lacks_entries = true;
  STRCMP_CONTAINS("permanently lost", assess_health(facts).advice.back().text.c_str());
}

TEST(Health, member_without_archive_is_a_warning_only_if_no_member_may_be_archiving) {
  HealthFacts facts = healthy_member(kLeader);
  facts.status.members[0].has_archive = false;
  CHECK(assess_health(facts).advice.empty());

  facts.archiving_member = 7;
  STRCMP_CONTAINS("no archive is set on a:1:", assess_health(facts).advice.at(0).text.c_str());
  CHECK(assess_health(facts).warnings.empty());

  facts.status.members[1].has_archive = facts.status.members[2].has_archive = false;
  STRCMP_CONTAINS("archiving has stopped", joined(assess_health(facts).warnings).c_str());
  CHECK(assess_health(facts).is_ready);
}

TEST(Health, readiness_has_a_limit_for_the_lag) {
  HealthFacts facts = healthy_member(kFollower);
  facts.status.members[0].lag_bytes = 2048;
  const Health health = assess_health(facts);
  CHECK_EQUAL(200, http::check_readiness(facts.status, health, "2kB").code);
  CHECK_EQUAL(503, http::check_readiness(facts.status, health, "2047").code);
}

TEST(Health, start_is_logged_only_if_it_lasts) {
  HealthFacts facts = healthy_member(kJoining);
  facts.status.warning = "waiting for b:1, c:1";
  facts.status.lacks_founders = true;
  facts.warnings = {"the key is readable"};
  WarningDelay delay;
  const dqlite::Deadline start{};
  CHECK_EQUAL(facts.warnings.front(), joined(delay.due_warnings(assess_health(facts), start)));

  facts.status.warning = "waiting for c:1";
  const Health health = assess_health(facts);
  CHECK_EQUAL(3, health.warnings.size());
  CHECK(health.warnings == delay.due_warnings(health, start + WarningDelay::kDelay));
}

TEST(Health, each_restart_has_its_own_delay) {
  HealthFacts facts = healthy_member(kLeader);
  const Health healthy = assess_health(facts);
  facts.status.members[1].silent_ms = 2000;
  facts.status.members[2].is_refused = true;
  const Health restarting = assess_health(facts);

  WarningDelay delay;
  dqlite::Deadline now{};
  for (const Health& health : {restarting, healthy, restarting})
    CHECK(delay.due_warnings(health, now += WarningDelay::kDelay).empty());
  CHECK_EQUAL(2, delay.due_warnings(restarting, now + WarningDelay::kDelay).size());
}

TEST(Health, awaited_entries_are_transient_but_corruption_is_not) {
  HealthFacts facts = healthy_member(kLeaderless);
  facts.status.warning = "entries are missing";
  CHECK_EQUAL(1, WarningDelay().due_warnings(assess_health(facts), {}).size());

  facts.status.awaits_entries = true;
  CHECK(WarningDelay().due_warnings(assess_health(facts), {}).empty());
}

TEST(Health, node_that_lists_only_its_leader_is_not_the_only_member) {
  HealthFacts facts = healthy_member(kFollower);
  std::erase_if(facts.status.members, [](const auto& member) { return !member.is_leader; });
  facts.database_faults = {"a.db is missing"};
  facts.has_sound_database = true;
  CHECK_FALSE(assess_health(facts).is_ready);
}
