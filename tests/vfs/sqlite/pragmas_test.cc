// What PRAGMA dqlite_read and dqlite_timeout change. tests/vfs/sharing/idle_timeout_test.cc has dqlite_idle.

#include <future>

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(SettingPragmas) {
  TemporaryDirectory directory;
  std::unique_ptr<TestNode> node;
  std::unique_ptr<Sql> sql;
  std::vector<sqlite3_stmt*> statements;

  void setup() override {
    node = std::make_unique<TestNode>(directory.path());
    sql = std::make_unique<Sql>(*node, "app.db", "&timeout=1h");
    sql->run("CREATE TABLE t(x); INSERT INTO t VALUES(1), (2)");
  }
  void teardown() override {
    for (sqlite3_stmt* statement : statements) sqlite3_finalize(statement);
    sql.reset();
    node.reset();
  }
  sqlite3_stmt* prepare(const char* text) {
    LONGS_EQUAL(SQLITE_OK, sqlite3_prepare_v2(sql->handle(), text, -1, &statements.emplace_back(), nullptr));
    return statements.back();
  }
  static std::string value_of(sqlite3_stmt * statement) {
    LONGS_EQUAL(SQLITE_ROW, sqlite3_step(statement));
    std::string value = reinterpret_cast<const char*>(sqlite3_column_text(statement, 0));
    sqlite3_reset(statement);
    return value;
  }
  size_t barriers_of_a_read() const {
    const size_t before = node->cluster().barriers();
    sql->run("SELECT * FROM t");
    return node->cluster().barriers() - before;
  }
};

TEST(SettingPragmas, read_decides_whether_a_read_takes_a_barrier) {
  LONGS_EQUAL(0, barriers_of_a_read());
  sql->run("PRAGMA dqlite_read = linearizable");
  LONGS_EQUAL(1, barriers_of_a_read());
  sql->run("PRAGMA dqlite_read = local");
  LONGS_EQUAL(0, barriers_of_a_read());
}

TEST(SettingPragmas, a_shorter_timeout_ends_a_commit) {
  sql->run("PRAGMA dqlite_timeout = '20ms'");
  node->cluster().pause();
  const int code = sql->attempt("INSERT INTO t VALUES(3)");
  node->cluster().resume();
  LONGS_EQUAL(codec::kLeadershipLost, code);
}

TEST(SettingPragmas, a_longer_timeout_lets_a_commit_wait) {
  sql->run("PRAGMA dqlite_timeout = '1ms'; PRAGMA dqlite_timeout = '1min'");
  node->cluster().pause();
  const size_t before = node->cluster().proposals();
  auto code = std::async(std::launch::async, [&] { return sql->attempt("INSERT INTO t VALUES(3)"); });
  node->cluster().wait_proposed(before + 1);
  const std::future_status while_paused = code.wait_for(std::chrono::milliseconds(20));
  node->cluster().resume();
  CHECK(while_paused == std::future_status::timeout);
  LONGS_EQUAL(SQLITE_OK, code.get());
}

TEST(SettingPragmas, a_cached_statement_shows_and_sets_the_value_each_time) {
  sqlite3_stmt* show = prepare("PRAGMA dqlite_timeout");
  STRCMP_EQUAL("1h", value_of(show).c_str());
  sqlite3_stmt* set = prepare("PRAGMA dqlite_timeout = '7s'");
  for (int round = 0; round < 3; round++) {
    STRCMP_EQUAL("7s", value_of(set).c_str());
    STRCMP_EQUAL("7s", value_of(show).c_str());
    sql->run("PRAGMA dqlite_timeout = '9s'");
    STRCMP_EQUAL("9s", value_of(show).c_str());
  }
}

TEST(SettingPragmas, a_running_statement_keeps_its_settings) {
  sqlite3_stmt* select = prepare("SELECT x FROM t");
  LONGS_EQUAL(SQLITE_ROW, sqlite3_step(select));
  LONGS_EQUAL(SQLITE_ERROR, sql->attempt("PRAGMA dqlite_timeout = '7s'"));
  STRCMP_EQUAL("cannot set dqlite_timeout: a statement is still using app.db; finish or reset it first",
               sql->message().c_str());
  STRCMP_EQUAL("1h", sql->value("PRAGMA dqlite_timeout").c_str());

  LONGS_EQUAL(SQLITE_ROW, sqlite3_step(select));
  sqlite3_reset(select);
  STRCMP_EQUAL("7s", sql->value("PRAGMA dqlite_timeout = '7s'").c_str());
}
