// The statements with which the programs call the library, and answers that are packed into one value.
#include "extension/programs/common/library_call.h"

#include "tests/extension/fixture.h"

using namespace dqlite;
using namespace dqlite::extension::test;

TEST_GROUP(LibraryCall){};

TEST(LibraryCall, a_call_has_a_literal_for_each_argument) {
  CHECK_IS("SELECT dqlite_transfer()", launcher::call_sql(admin::kTransfer({})));
  CHECK_IS("SELECT dqlite_role(3, 'voter')", launcher::call_sql(admin::kRole(3, "voter")));
  CHECK_IS("SELECT dqlite_ctl_call('/it''s', NULL, 'is_lost', x'610062')",
           launcher::call_sql(library::kCall("/it's", std::nullopt, "is_lost", {std::string("a\0b", 3)})));
}

TEST(LibraryCall, a_packed_answer_is_one_value) {
  const admin::SqlRows rows = admin::to_rows(library::Packed{admin::Imported{2, {"x", "y"}}});
  LONGS_EQUAL(1, rows.size());
  LONGS_EQUAL(1, rows.front().size());

  const auto read = library::kImport("", admin::ImportScope::kName, "").read_answer(rows);
  LONGS_EQUAL(2, read->answer.count);
  CHECK_TRUE(read->answer.problems == std::vector<std::string>({"x", "y"}));
}
