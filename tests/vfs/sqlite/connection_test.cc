// An application works with one node, through the real SQLite.

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(Connection) {
  TemporaryDirectory directory;
};

TEST(Connection, a_committed_row_is_there_for_another_connection) {
  TestNode node(directory.path());
  Sql writer(node);
  writer.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t(x) VALUES('hello')");
  Sql reader(node);
  STRCMP_EQUAL("hello", reader.value("SELECT x FROM t").c_str());
  writer.run("INSERT INTO t(x) VALUES('again')");
  STRCMP_EQUAL("1|hello\n2|again\n", reader.rows("SELECT * FROM t ORDER BY id").c_str());
  STRCMP_EQUAL("ok", reader.value("PRAGMA integrity_check").c_str());
}

TEST(Connection, a_restart_replays_the_log_into_the_same_rows) {
  std::vector<LogEntry> log;
  {
    TestNode node(directory.path());
    Sql sql(node);
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t(x) VALUES('hello')");
    log = node.cluster().log();
  }
  TestNode node(directory.path(), log);
  Sql sql(node);
  STRCMP_EQUAL("hello", sql.value("SELECT x FROM t").c_str());
}

TEST(Connection, a_checkpoint_moves_the_rows_to_the_file_and_readers_continue) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  for (int i = 0; i < 50; i++) sql.run("INSERT INTO t(x) VALUES(randomblob(3000))");
  auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
  dqlite::Result<CheckpointReport> report = node.storage().checkpointer().checkpoint_cluster(deadline);
  if (!report) FAIL(report.status().message().c_str());
  CHECK(report->pages > 50);
  STRCMP_EQUAL("50", sql.value("SELECT count(*) FROM t").c_str());
  sql.run("INSERT INTO t(x) VALUES('after')");
  STRCMP_EQUAL("51", sql.value("SELECT count(*) FROM t").c_str());
  Sql other(node);
  STRCMP_EQUAL("51", other.value("SELECT count(*) FROM t").c_str());
  STRCMP_EQUAL("ok", other.value("PRAGMA integrity_check").c_str());
}

TEST(Connection, V_A2_the_file_of_before_a_checkpoint_lives_as_long_as_somebody_reads_it) {
  TestNode node(directory.path());
  Sql writer(node), idle(node), reader(node);
  writer.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t(x) VALUES('hello')");
  node.checkpoint();
  for (int i = 0; i < 3; i++) {  // the second and third time no mutex is taken
    STRCMP_EQUAL("1", idle.value("SELECT count(*) FROM t").c_str());
    STRCMP_EQUAL("1", reader.value("SELECT count(*) FROM t").c_str());
  }
  std::weak_ptr<const FileVersion> before = node.database().committed().file;
  reader.run("BEGIN");
  STRCMP_EQUAL("hello", reader.value("SELECT x FROM t").c_str());
  writer.run("UPDATE t SET x = 'again'");
  node.checkpoint();
  CHECK_FALSE(before.expired());
  STRCMP_EQUAL("hello", reader.value("SELECT x FROM t").c_str());
  reader.run("COMMIT");
  CHECK_TRUE(before.expired());
  STRCMP_EQUAL("again", idle.value("SELECT x FROM t").c_str());
}
