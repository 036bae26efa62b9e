// What the outcomes of the trials of `dqlite-ctl setup` mean.
#include "extension/programs/ctl/setup/trial_verdict.h"

#include <CppUTest/TestHarness.h>

#include <csignal>

#include "codec/base/text/lists.h"
#include "codec/base/text/utf8.h"
#include "extension/open_plan.h"

namespace dqlite::ctl {
namespace {

TEST_GROUP(TrialVerdict) {
  using Cause = launcher::HealthResult::Cause;

  static std::string explain(const char* result, int status, const char* output) {
    const Service unit{"trial.service", {{"Result", result}, {"ExecMainStatus", std::to_string(status)}}};
    return base::one_line(explain_trial_failure(unit, output, "[journal]"));
  }
  static void check_health(Cause cause, const std::vector<std::string>& ports, bool is_hopeless,
                           const char* phrase) {
    const HealthVerdict verdict =
        judge_health_check("8000/up", launcher::HealthResult::failed(cause, "why"), ports);
    STRCMP_CONTAINS(phrase, verdict.problem.c_str());
    CHECK_EQUAL(is_hopeless, verdict.is_hopeless);
  }
};

TEST(TrialVerdict, the_journal_is_shown_only_if_nothing_else_explains_the_failure) {
  STRCMP_EQUAL("[output]", explain("exit-code", 1, "[output]").c_str());
  STRCMP_EQUAL("[journal]", explain("exit-code", 226, "").c_str());
  STRCMP_EQUAL("[output][journal]", explain("signal", SIGKILL, "[output]").c_str());
  STRCMP_CONTAINS("the trial has timed out", explain("timeout", SIGTERM, "[output]").c_str());
  STRCMP_CONTAINS("SystemCallFilter=", explain("signal", SIGSYS, "").c_str());
}

TEST(TrialVerdict, only_the_launchers_lines_are_warnings) {
  STRCMP_EQUAL("a, b", base::join(warnings_in("dqlite-run: warning: a\nchecked\ndqlite-run: b\n")).c_str());
}

TEST(TrialVerdict, the_refused_databases_are_listed) {
  const std::string line = launcher::kRefusedChangeLine;
  STRCMP_EQUAL("/a b.db, /c.db",
               base::join(refused_databases_in(line + "/a b.db\nother\n" + line + "/c.db\n")).c_str());
}

TEST(TrialVerdict, a_health_check_is_hopeless_only_if_a_healthy_program_would_fail_it) {
  STRCMP_EQUAL("", judge_health_check("8000", {launcher::HealthResult::Kind::kPassed}, {}).problem.c_str());
  CHECK(judge_health_check("no port", {}, {}).is_hopeless);
  check_health(Cause::kRejected, {"8000"}, true, "as in --health-check 8000");
  check_health(Cause::kUnhealthy, {"8000"}, false, "unless that is temporary");
  check_health(Cause::kNoConnection, {}, false, "was not tried");
  check_health(Cause::kNoConnection, {"8000"}, false, "--health-check HOST:8000");
  check_health(Cause::kNoConnection, {"81"}, true, "which listens on port 81");
}

}  // namespace
}  // namespace dqlite::ctl
