// What applications see of a node that joins a cluster and has no data yet.

#include <functional>

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// A SELECT with a name that begins with `dqlite_` is allowed while there is no data. SQLite reads the schema
// for it.
constexpr const char* kOwnTable = "SELECT dqlite_own FROM (SELECT value AS dqlite_own FROM json_each('[7]'))";

}  // namespace

TEST_GROUP(JoiningConnection) {
  TemporaryDirectory directory;
  TemporaryDirectory others_directory;
  std::unique_ptr<TestNode> node;
  std::unique_ptr<TestNode> member;

  void setup() override {
    node = std::make_unique<TestNode>(directory.path());
    node->cluster().set_node_state(NodeState::kJoining);
    node->cluster().await_first_state(true);
    member = std::make_unique<TestNode>(others_directory.path());
    Sql there(*member);
    there.run("CREATE TABLE t(x)");
    there.run("INSERT INTO t VALUES('there')");
  }
  void teardown() override {
    member.reset();
    node.reset();
  }

  void receive_state() {
    node->cluster().follow(member->cluster().log());
    node->cluster().wait_idle();
    node->cluster().await_first_state(false);
  }

  void check_busy(Sql & sql, const std::string& text) {
    LONGS_EQUAL_TEXT(codec::kNoQuorum, sql.attempt(text), text.c_str());
    STRCMP_CONTAINS("this node is joining a cluster and has not received its data yet",
                    sql.message().c_str());
  }
};

TEST(JoiningConnection, a_table_that_is_not_there_yet_is_busy_and_not_missing) {
  for (int timeout_ms : {0, 1}) {
    Sql sql(*node);
    sql.busy_timeout(timeout_ms);
    for (int again = 0; again < 3; again++) {
      check_busy(sql, "SELECT x FROM t");
      check_busy(sql, "SELECT x FROM t");
      check_busy(sql, "INSERT INTO t VALUES(1)");
      STRCMP_EQUAL("7", sql.value(kOwnTable).c_str());
      check_busy(sql, "SELECT count(*) FROM sqlite_schema");
    }
  }
}

TEST(JoiningConnection, it_is_busy_in_a_transaction_too) {
  Sql sql(*node);
  sql.busy_timeout(0);
  sql.run("BEGIN");
  check_busy(sql, "SELECT x FROM t");
  check_busy(sql, "SELECT x FROM t");
  sql.run("ROLLBACK");
  CHECK_EQUAL(codec::kNoQuorum, sql.attempt("BEGIN IMMEDIATE"));
  check_busy(sql, "SELECT x FROM t");
}

TEST(JoiningConnection, it_is_busy_after_sqlite_has_forgotten_the_schema) {
  Sql sql(*node);
  sql.busy_timeout(0);
  for (int again = 0; again < 2; again++) {
    STRCMP_EQUAL("7", sql.value(kOwnTable).c_str());
    CHECK_FALSE(sql.attempt("ATTACH '/nowhere/at.all' AS nothing") == SQLITE_OK);
    check_busy(sql, "SELECT x FROM t");
    CHECK_FALSE(sql.attempt("ATTACH '/nowhere/at.all' AS nothing") == SQLITE_OK);
    STRCMP_EQUAL("7", sql.value(kOwnTable).c_str());
    check_busy(sql, "SELECT x FROM t");
  }
}

TEST(JoiningConnection, an_attached_database_is_busy_too) {
  for (const char* main : {":memory:", "app.db"}) {
    Sql sql(main[0] == ':' ? main : "file:" + node->directory() + "/app.db?vfs=dqlite");
    sql.busy_timeout(0);
    sql.run("ATTACH 'file:" + node->directory() + "/more.db?vfs=dqlite' AS more");
    for (int again = 0; again < 2; again++) {
      check_busy(sql, "SELECT x FROM more.t");
      STRCMP_EQUAL("7", sql.value(kOwnTable).c_str());
      check_busy(sql, "SELECT x FROM t");
    }
  }
}

TEST(JoiningConnection, nothing_is_copied) {
  Sql sql(*node);
  sql.busy_timeout(0);
  Sql copy(":memory:");
  for (int again = 0; again < 3; again++) {
    sqlite3_backup* backup = sqlite3_backup_init(copy.handle(), "main", sql.handle(), "main");
    CHECK_EQUAL(codec::kNoQuorum, sqlite3_backup_step(backup, -1));
    sqlite3_backup_finish(backup);
    STRCMP_CONTAINS("has not received its data yet", sql.message().c_str());
    check_busy(sql, "VACUUM INTO '" + directory.path() + "/copy'");
    check_busy(sql, "SELECT x FROM t");
  }
}

TEST(JoiningConnection, pages_that_were_replayed_so_far_are_neither_read_nor_copied) {
  Sql before(*node);
  node->cluster().follow(member->cluster().log());
  node->cluster().wait_idle();
  Sql after(*node);
  Sql copy(":memory:");
  for (Sql* sql : {&before, &after, &before, &after}) {
    sql->busy_timeout(0);
    sqlite3_backup* backup = sqlite3_backup_init(copy.handle(), "main", sql->handle(), "main");
    CHECK_EQUAL(codec::kNoQuorum, sqlite3_backup_step(backup, -1));
    sqlite3_backup_finish(backup);
    check_busy(*sql, "VACUUM INTO '" + directory.path() + "/copy'");
    STRCMP_EQUAL("7", sql->value(kOwnTable).c_str());
    check_busy(*sql, "SELECT x FROM t");
  }
  copy.busy_timeout(0);
  copy.run("CREATE TABLE own(x)");
  copy.run("ATTACH 'file:" + node->directory() + "/app.db?vfs=dqlite' AS app");
  check_busy(copy, "INSERT INTO own SELECT x FROM app.t");
  node->cluster().await_first_state(false);
  for (Sql* sql : {&before, &after, &copy}) STRCMP_EQUAL("there", sql->value("SELECT x FROM t").c_str());
}

TEST(JoiningConnection, a_statement_that_waits_finds_its_table) {
  Sql sql(*node);
  struct Wait {
    std::function<void()> receive_state;
    int calls = 0;
  } wait{[this] { receive_state(); }};
  sqlite3_busy_handler(
      sql.handle(),
      [](void* argument, int) {
        auto& own = *static_cast<Wait*>(argument);
        if (++own.calls == 3) own.receive_state();
        return 1;
      },
      &wait);
  STRCMP_EQUAL("there", sql.value("SELECT x FROM t").c_str());
  CHECK_EQUAL(3, wait.calls);
}

TEST(JoiningConnection, a_handler_that_gives_up_is_called_no_more) {
  Sql sql(*node);
  int calls = 0;
  sqlite3_busy_handler(
      sql.handle(), [](void* count, int) { return ++*static_cast<int*>(count) % 3 == 0 ? 0 : 1; }, &calls);
  check_busy(sql, "SELECT x FROM t");
  CHECK_EQUAL(3, calls);
  check_busy(sql, "SELECT x FROM t");
  CHECK_EQUAL(6, calls);
  receive_state();
  STRCMP_EQUAL("there", sql.value("SELECT x FROM t").c_str());
  CHECK_EQUAL(SQLITE_ERROR, sql.attempt("SELECT x FROM missing"));
}

TEST(JoiningConnection, the_clusters_schema_is_none_that_was_shown_before) {
  Sql sql(*node);
  sql.busy_timeout(0);
  check_busy(sql, "SELECT x FROM t");
  STRCMP_EQUAL("7", sql.value(kOwnTable).c_str());
  receive_state();
  STRCMP_EQUAL("there", sql.value("SELECT x FROM t").c_str());
}

TEST(JoiningConnection, a_cluster_that_is_founded_after_all_begins_empty) {
  Sql sql(*node);
  sql.busy_timeout(0);
  check_busy(sql, "SELECT x FROM t");
  STRCMP_EQUAL("7", sql.value(kOwnTable).c_str());
  node->cluster().set_node_state(NodeState::kNew);
  node->cluster().await_first_state(false);
  CHECK_EQUAL(SQLITE_ERROR, sql.attempt("SELECT x FROM t"));
  sql.run("CREATE TABLE t(x)");
  STRCMP_EQUAL("1", sql.value("PRAGMA schema_version").c_str());
  STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
}
