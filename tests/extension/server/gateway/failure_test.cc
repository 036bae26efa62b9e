// Maps the code of each failure to the one that a driver gets, and to what Go's database/sql makes of it.
#include "extension/server/gateway/failure.h"

#include <CppUTest/TestHarness.h>

#include "vfs/sqlite/error_codes.h"

using namespace dqlite;
using namespace dqlite::extension;

TEST_GROUP(DriverCodes){
    static uint64_t told(uint64_t code, bool has_effect){const codec::ClientFailure failure{code, "why"};
return for_driver(has_effect ? after_effect(failure) : failure).code;
}
}
;

TEST(DriverCodes, each_code_before_and_after_an_effect) {
  struct Row {
    uint64_t code;
    uint64_t without_effect;
    bool is_retried;
    uint64_t after_effect;
  };
  constexpr Row kRows[] = {
      {kNotLeaderFailure, kNotLeaderFailure, true, SQLITE_IOERR},
      // The connection that prepared the statement is closed.
      {kNotFoundFailure, kNotFoundFailure, true, SQLITE_IOERR},
      {kOutcomeUnknown, SQLITE_IOERR, false, SQLITE_IOERR},
      {SQLITE_IOERR_DATA, SQLITE_IOERR, false, SQLITE_IOERR},
      {SQLITE_IOERR_CORRUPTFS, SQLITE_IOERR, false, SQLITE_IOERR},
      {SQLITE_BUSY, SQLITE_BUSY, false, SQLITE_BUSY},
      {SQLITE_INTERRUPT, SQLITE_INTERRUPT, false, SQLITE_INTERRUPT},
      {SQLITE_FULL, SQLITE_FULL, false, SQLITE_FULL},
      {SQLITE_CONSTRAINT_UNIQUE, SQLITE_CONSTRAINT_UNIQUE, false, SQLITE_CONSTRAINT_UNIQUE},
      {SQLITE_ABORT_ROLLBACK, SQLITE_ABORT_ROLLBACK, false, SQLITE_ABORT_ROLLBACK},
      {codec::kNodeFailed, codec::kNodeFailed, false, codec::kNodeFailed},
  };
  for (const Row& row : kRows) {
    CHECK_EQUAL(row.without_effect, told(row.code, false));
    CHECK_EQUAL(row.is_retried, is_retried(told(row.code, false)));
    CHECK_EQUAL(row.after_effect, told(row.code, true));
  }
}

TEST(DriverCodes, nothing_is_retried_after_an_effect) {
  for (uint64_t code = 0; code <= UINT16_MAX; code++) CHECK_FALSE(is_retried(told(code, true)));
}
