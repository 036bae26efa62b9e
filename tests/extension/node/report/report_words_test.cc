#include "extension/node/report/report_words.h"

#include <CppUTest/TestHarness.h>

#include "extension/node/health/node_condition.h"
#include "extension/node/report/cluster_report.h"

namespace dqlite::extension {

TEST_GROUP(ReportWords){};

TEST(ReportWords, the_states_that_a_node_reports_are_recognized) {
  STRCMP_EQUAL(word_of(ReportedState::kNew), state_name(raft::NodeState::kNew));
  STRCMP_EQUAL(word_of(ReportedState::kJoining), state_name(raft::NodeState::kJoining));
  STRCMP_EQUAL(word_of(ReportedState::kLeader), state_name(raft::NodeState::kLeader));
  STRCMP_EQUAL(word_of(ReportedState::kFollower), state_name(raft::NodeState::kFollower));
  STRCMP_EQUAL(word_of(ReportedState::kLeaderless), state_name(raft::NodeState::kLeaderless));
  STRCMP_EQUAL(word_of(ReportedState::kRemoved), state_name(raft::NodeState::kRemoved));

  const Word<ReportedState> failed(state_name(raft::NodeState::kPoisoned));
  for (uint8_t kind = 0; kind <= std::to_underlying(ReportedState::kRefused); kind++)
    CHECK(failed != static_cast<ReportedState>(kind));
}

TEST(ReportWords, the_words_of_the_previous_release_are_recognized) {
  STRCMP_EQUAL("running", word_of(ReportedState::kRunning));
  STRCMP_EQUAL("silent", word_of(ReportedState::kSilent));
  STRCMP_EQUAL("unreachable", word_of(ReportedState::kUnreachable));
  STRCMP_EQUAL("refused", word_of(ReportedState::kRefused));
  STRCMP_EQUAL("voter", word_of(ReportedRole::kVoter));
  STRCMP_EQUAL("standby", word_of(ReportedRole::kStandby));
  STRCMP_EQUAL("spare", word_of(ReportedRole::kSpare));
  CHECK(Word<ReportedRole>() == ReportedRole::kUnknown);
  STRCMP_EQUAL("yes", Failover().text().c_str());
}

TEST(ReportWords, the_kind_of_an_advice_depends_only_on_its_subcommand) {
  const auto kind_of = [](const char* command) { return MemberAdvice{{"run", command}}.kind(); };
  CHECK(kind_of("recover") == AdviceKind::kRecover);
  CHECK(kind_of("found") == AdviceKind::kFound);
  CHECK(kind_of("import") == AdviceKind::kImport);
  CHECK(kind_of("role 10.0.0.2:9001 voter") == AdviceKind::kChangeRole);
  for (const char* command : {"", "drop recover", "roles", "remove found:9001"}) {
    for (const AdviceKind kind :
         {AdviceKind::kRecover, AdviceKind::kFound, AdviceKind::kImport, AdviceKind::kChangeRole})
      CHECK(kind_of(command) != kind);
  }
}

}  // namespace dqlite::extension
