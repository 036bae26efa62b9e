#include "extension/node/report/report_merge.h"

#include <CppUTest/TestHarness.h>

#include <map>

namespace dqlite::extension {

// Member 1, a follower, asks two other voters.
TEST_GROUP(ReportMerge) {
  ClusterReport report = view_of(1);
  std::map<uint64_t, ClusterReport> views = {{2, view_of(2)}, {3, view_of(3)}};
  std::map<uint64_t, Status> failures;
  std::string asked;

  static ClusterReport view_of(uint64_t self, std::initializer_list<uint64_t> ids = {1, 2, 3}) {
    ClusterReport view;
    for (const uint64_t id : ids)
      view.members.push_back({.id = id, .role = ReportedRole::kVoter, .state = ReportedState::kRunning});

    MemberReport& own = find(view, self);
    own.is_self = true;
    own.state = ReportedState::kFollower;
    own.is_ready = own.is_current = true;
    own.own.files = "files of " + std::to_string(self);
    return view;
  }
  static MemberReport& find(ClusterReport & view, uint64_t id) {
    const auto found = std::ranges::find(view.members, id, &MemberReport::id);
    CHECK(found != view.members.end());
    return *found;
  }
  MemberReport& member(uint64_t id) {
    return find(report, id);
  }
  MemberReport& answer(uint64_t id) {
    return find(views.at(id), id);
  }
  void merge() {
    merge_members(report, [this](const MemberReport& each) -> Result<ClusterReport> {
      asked += each.id_text();
      if (failures.contains(*each.id)) return failures[*each.id];
      return views.at(*each.id);
    });
  }
};

TEST(ReportMerge, each_other_member_is_asked_once_and_speaks_only_for_itself) {
  member(2).problem = member(3).problem = "seen here";
  answer(2).problem = "its own";
  find(views[2], 3).own.files = "hearsay";
  merge();

  STRCMP_EQUAL("23", asked.c_str());
  STRCMP_EQUAL("files of 3", member(3).own.files.c_str());
  CHECK(member(2).state == ReportedState::kFollower && member(2).is_ready == true);
  CHECK(!member(2).is_self && !member(2).is_current);
  STRCMP_EQUAL("its own", member(2).problem.c_str());
  STRCMP_EQUAL("seen here", member(3).problem.c_str());
}

TEST(ReportMerge, a_failed_request_makes_a_member_unreachable_unless_it_is_silent) {
  failures[2] = failures[3] = {Code::kRefused, "connection refused"};
  member(2).problem = "its key is old";
  member(3).state = ReportedState::kSilent;
  member(3).silent_ms = 3000;
  merge();

  CHECK(member(2).state == ReportedState::kUnreachable && member(2).is_ready == false);
  STRCMP_EQUAL("its key is old; connection refused", member(2).problem.c_str());
  CHECK(member(3).state == ReportedState::kSilent && member(3).problem.empty());
}

TEST(ReportMerge, a_copying_member_may_time_out_but_not_refuse) {
  member(2).copy_progress = member(3).copy_progress = "copying";
  failures = {{2, {Code::kTimeout, "timed out"}}, {3, {Code::kRefused, "connection refused"}}};
  merge();

  CHECK(member(2).is_copying());
  CHECK(member(3).state == ReportedState::kUnreachable && member(3).copy_progress.empty());
}

TEST(ReportMerge, a_member_that_refuses_the_request_keeps_what_raft_knows) {
  views[2] = {};
  merge();
  CHECK(member(2).state == ReportedState::kRunning && !member(2).is_ready.has_value());
  STRCMP_CONTAINS("its health is unknown", member(2).problem.c_str());
}

TEST(ReportMerge, another_node_at_a_members_address_does_not_speak_for_it) {
  answer(2).state = ReportedState::kJoining;
  answer(2).id.reset();
  answer(3).id = 9;
  merge();

  CHECK(member(2).state == ReportedState::kJoining && member(2).own.files.empty());
  CHECK(member(3).state == ReportedState::kRefused && member(3).is_ready == false);
  STRCMP_EQUAL("another node is running at this member's address", member(3).problem.c_str());
}

TEST(ReportMerge, the_leader_decides_the_members_their_roles_and_their_lags) {
  views[2] = view_of(2, {2, 4});
  views[4] = view_of(4, {2, 4});
  answer(2).state = ReportedState::kLeader;
  find(views[2], 4).role = ReportedRole::kStandby;
  find(views[2], 4).lag = 5;
  merge();

  STRCMP_EQUAL("24", asked.c_str());
  LONGS_EQUAL(3, report.members.size());
  CHECK(report.self() == &member(1));
  CHECK(member(4).role == ReportedRole::kStandby && member(4).lag == 5U && member(4).is_ready == true);
}

TEST(ReportMerge, a_followers_roles_count_only_if_this_node_knows_none) {
  find(views[2], 3).role = ReportedRole::kSpare;
  merge();
  CHECK(member(3).role == ReportedRole::kVoter);

  for (MemberReport& each : report.members) each.role = ReportedRole::kUnknown;
  merge();
  CHECK(member(3).role == ReportedRole::kSpare);
}

}  // namespace dqlite::extension
