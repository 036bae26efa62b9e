// Counts the allocations of a transaction on the application's thread, without those of SQLite. A count shows
// a slower path on any machine. The limits leave some room; a change that raises one says why.

#include "tests/vfs/failing_new.h"
#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(Allocations) {
  TemporaryDirectory directory;
  std::unique_ptr<TestNode> node;
  std::unique_ptr<Sql> sql;

  void setup() override {
    require_own_new();
    node = std::make_unique<TestNode>(directory.path());
    sql = std::make_unique<Sql>(*node);
    sql->run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t(x) VALUES(1)");
  }
  void teardown() override {
    fail_new_after(-1);
    sql.reset();
    node.reset();
  }

  // Returns the allocations of one run of a prepared statement, on average.
  int allocations(const char* text) {
    constexpr int kTimes = 100;
    constexpr int kMore = 1000000;
    sqlite3_stmt* statement = nullptr;
    CHECK_EQUAL(SQLITE_OK, sqlite3_prepare_v2(sql->handle(), text, -1, &statement, nullptr));
    int count = 0;
    for (int i = 0; i < kTimes; i++) {
      fail_new_after(kMore);
      while (sqlite3_step(statement) == SQLITE_ROW) {
      }
      int code = sqlite3_reset(statement);
      count += new_count();
      fail_new_after(-1);
      CHECK_EQUAL(SQLITE_OK, code);
    }
    sqlite3_finalize(statement);
    return count / kTimes;
  }
};

TEST(Allocations, a_read_of_what_has_not_changed_makes_none) {
  CHECK_EQUAL(0, allocations("SELECT x FROM t WHERE id = 1"));
}

TEST(Allocations, a_commit_of_one_row_makes_few) {
  constexpr int kLimit = 32;
  int count = allocations("INSERT INTO t(x) VALUES(randomblob(100))");
  CHECK_TRUE(count > 0);
  CHECK_TRUE_TEXT(count <= kLimit, std::to_string(count).c_str());
}
