#include "codec/base/status.h"

#include <CppUTest/TestHarness.h>

#include <memory>
#include <string>

using namespace dqlite;

TEST_GROUP(Status){};

TEST(Status, every_code_belongs_to_its_class) {
  CHECK(failure_class(Code::kOk) == FailureClass::kNone);
  for (Code code : {Code::kInvalid, Code::kRefused, Code::kNotFound, Code::kNotLeader}) {
    CHECK(failure_class(code) == FailureClass::kCaller);
  }
  for (Code code :
       {Code::kNoQuorum, Code::kBusy, Code::kTimeout, Code::kFull, Code::kNotCommitted, Code::kUnknown}) {
    CHECK(failure_class(code) == FailureClass::kTemporary);
  }
  for (Code code : {Code::kCorrupt, Code::kIo, Code::kUnsupported, Code::kPoisoned}) {
    CHECK(failure_class(code) == FailureClass::kFatal);
  }
}

TEST(Status, adding_context_keeps_the_code_and_the_message) {
  const Status outer = Status(Code::kIo, "read failed").in("app.db");
  CHECK(outer.code() == Code::kIo);
  STRCMP_EQUAL("app.db: read failed", outer.message().c_str());
  CHECK(Status::ok().in("app.db").message().empty());
}

TEST(Status, a_result_is_a_value_or_the_reason_why_there_is_none) {
  Result<std::string> value = std::string("x");
  CHECK(value.is_ok());
  CHECK(value.status().is_ok());
  STRCMP_EQUAL("x", value->c_str());
  Result<std::string> failure = Status(Code::kBusy, "somebody else is at it");
  CHECK_FALSE(failure.is_ok());
  CHECK(failure.status().code() == Code::kBusy);
}

TEST(Status, a_result_keeps_its_content_through_copies_and_assignments) {
  const auto shared = std::make_shared<int>(7);
  const Result<std::shared_ptr<int>> failure =
      Status(Code::kIo, "a message that is too long to be stored in place");
  Result<std::shared_ptr<int>> result = shared;
  Result<std::shared_ptr<int>> copy = result;
  CHECK_EQUAL(3, shared.use_count());
  result = failure;
  CHECK_EQUAL(2, shared.use_count());
  CHECK(result.status().message() == failure.status().message());
  CHECK_THROWS(std::bad_optional_access, (void)result.value());
  result = std::move(copy);
  CHECK_EQUAL(7, **result);
  CHECK_EQUAL(2, shared.use_count());
}
