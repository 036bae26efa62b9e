#include "extension/node/advice/health_kinds.h"

#include <CppUTest/TestHarness.h>

#include "extension/node/health/failover.h"
#include "extension/node/health/node_condition.h"

namespace dqlite::extension {

TEST_GROUP(HealthKinds){};

TEST(HealthKinds, the_states_that_a_node_reports_are_recognized) {
  const auto reported = [](raft::NodeState state) { return reported_state(state_name(state)); };
  CHECK(ReportedState::kNew == reported(raft::NodeState::kNew));
  CHECK(ReportedState::kJoining == reported(raft::NodeState::kJoining));
  CHECK(ReportedState::kLeader == reported(raft::NodeState::kLeader));
  CHECK(ReportedState::kFollower == reported(raft::NodeState::kFollower));
  CHECK(ReportedState::kLeaderless == reported(raft::NodeState::kLeaderless));
  CHECK(ReportedState::kRemoved == reported(raft::NodeState::kRemoved));
  CHECK(ReportedState::kOther == reported(raft::NodeState::kPoisoned));
}

TEST(HealthKinds, the_words_of_the_previous_release_are_recognized) {
  CHECK(ReportedState::kRunning == reported_state("running"));
  CHECK(ReportedState::kSilent == reported_state("silent"));
  CHECK(ReportedState::kUnreachable == reported_state("unreachable"));
  CHECK(ReportedRole::kVoter == reported_role("voter"));
  CHECK(ReportedRole::kStandby == reported_role("standby"));
  CHECK(ReportedRole::kSpare == reported_role("spare"));
  CHECK(ReportedRole::kUnknown == reported_role(""));
  STRCMP_EQUAL("yes", failover_text("").c_str());
}

TEST(HealthKinds, the_kind_of_an_advice_depends_only_on_its_subcommand) {
  CHECK(AdviceKind::kRecover == advice_kind("recover"));
  CHECK(AdviceKind::kFound == advice_kind("found"));
  CHECK(AdviceKind::kImport == advice_kind("import"));
  CHECK(AdviceKind::kChangeRole == advice_kind("role 10.0.0.2:9001 voter"));
  for (const char* command : {"", "drop recover", "roles", "remove found:9001"})
    CHECK(AdviceKind::kOther == advice_kind(command));
}

}  // namespace dqlite::extension
