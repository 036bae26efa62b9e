#include "codec/base/check.h"

#include <CppUTest/TestHarness.h>

#include <vector>

#include "codec/base/log/check_evidence.h"

using dqlite::Checks;
using dqlite::Code;
using dqlite::Status;

TEST_GROUP(Checks) {
  Checks checks;
  std::vector<Status> reported;

  void setup() override {
    checks.on_failure([this](const Status& reason) { reported.push_back(reason); });
  }
  void teardown() override {
    CHECK_EQUAL(checks.has_failed(), Checks::take_process_failure() != nullptr);
  }
};

TEST(Checks, a_condition_that_holds_reports_nothing) {
  CHECK_TRUE(DQLITE_CHECK(checks, reported.empty()));
  CHECK_FALSE(checks.has_failed());
  CHECK_TRUE(reported.empty());
}

TEST(Checks, the_first_failure_is_reported_once_with_its_condition_and_file) {
  CHECK_FALSE(DQLITE_CHECK(checks, reported.size() == 5));
  CHECK_FALSE(DQLITE_CHECK(checks, reported.size() == 6));
  CHECK_TRUE(checks.has_failed());
  LONGS_EQUAL(1, reported.size());
  CHECK_TRUE(reported[0].code() == Code::kPoisoned);
  STRCMP_CONTAINS("reported.size() == 5 at check_test.cc:", checks.failure().message().c_str());
}

TEST(Checks, a_handler_without_memory_leaves_the_failure_recorded) {
  checks.on_failure([](const Status&) { throw std::bad_alloc(); });
  CHECK_FALSE(DQLITE_CHECK(checks, !reported.empty()));
  CHECK_TRUE(checks.has_failed());
}

TEST(Checks, wrong_evidence_is_returned_and_logged_each_time) {
  (void)dqlite::base::take_log();
  CHECK_TRUE(DQLITE_CHECK_EVIDENCE(reported.empty()).is_ok());
  CHECK_TRUE(dqlite::base::take_log().empty());

  for (int i = 0; i < 2; i++) {
    const Status failure = DQLITE_CHECK_EVIDENCE(reported.size() == 5);
    CHECK_TRUE(failure.code() == Code::kPoisoned);
    STRCMP_CONTAINS("reported.size() == 5 at check_test.cc:", failure.message().c_str());
    CHECK_TRUE(dqlite::base::take_log() == std::vector{failure.message()});
  }
}
