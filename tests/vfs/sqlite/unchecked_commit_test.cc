// Which failed commits become a warning, because they happen in sqlite3_reset, sqlite3_finalize or sqlite3_blob_close.
#include "vfs/sqlite/unchecked_commit.h"

#include <filesystem>
#include <fstream>

#include "tests/vfs/fixture.h"
#include "vfs/os/call_stack.h"
#include "vfs/sqlite/planned_failure.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(UncheckedCommit) {
  TemporaryDirectory directory;
  TemporaryDirectory elsewhere;
  std::unique_ptr<TestNode> node;
  std::unique_ptr<Sql> sql;
  std::vector<sqlite3_stmt*> statements;
  const std::string note = directory.path() + "/dqlite-node/unchecked-commit";

  void setup() override {
    node = std::make_unique<TestNode>(directory.path());
    sql = std::make_unique<Sql>(*node, "app.db", "&max_transaction=1");
    sql->run("CREATE TABLE t(x); INSERT INTO t VALUES(1)");
  }
  void teardown() override {
    for (sqlite3_stmt* statement : statements) sqlite3_finalize(statement);
    sql.reset();
    node.reset();
  }
  // Returns the statement at its first row.
  sqlite3_stmt* start(const char* text = "INSERT INTO t VALUES(2) RETURNING x") {
    CHECK_EQUAL(SQLITE_OK, sqlite3_prepare_v2(sql->handle(), text, -1, &statements.emplace_back(), nullptr));
    CHECK_EQUAL(SQLITE_ROW, sqlite3_step(statements.back()));
    return statements.back();
  }
  // Returns a blob of several pages, all of which the connection had in its cache. Its first bytes are written.
  sqlite3_blob* start_blob() const {
    sql->run("UPDATE t SET x = zeroblob(50000)");
    sqlite3_blob* blob = nullptr;
    CHECK_EQUAL(SQLITE_OK, sqlite3_blob_open(sql->handle(), "main", "t", "x", 1, 1, &blob));
    CHECK_EQUAL(SQLITE_OK, sqlite3_blob_write(blob, "new", 3, 0));
    return blob;
  }
  std::string warning() const {
    return unchecked_commit_warning(directory.path());
  }
  void check_reported(int code) const {
    CHECK(code != SQLITE_OK);
    STRCMP_CONTAINS("RETURNING", warning().c_str());
    STRCMP_CONTAINS(sql->message().c_str(), warning().c_str());
    std::filesystem::remove(note);
  }
};

TEST(UncheckedCommit, a_failure_in_a_reset_or_a_finalize_is_reported) {
  node->cluster().fill_log(true);
  check_reported(sqlite3_reset(start()));

  sqlite3_stmt* insert = start();
  statements.pop_back();
  start("SELECT x FROM t");
  check_reported(sqlite3_finalize(insert));
}

TEST(UncheckedCommit, a_planned_failure_is_reported_like_a_real_one) {
  for (const PlannedFailure& failure : kPlannedFailures) {
    connection_of(sql->handle(), "main")->plan_failure(failure);
    check_reported(sqlite3_reset(start()));
  }
  STRCMP_EQUAL("2", sql->value("SELECT count(*) FROM t").c_str());
}

TEST(UncheckedCommit, a_failure_that_a_step_returns_is_not_reported) {
  CHECK_EQUAL(SQLITE_OK, sqlite3_reset(start()));
  node->cluster().fill_log(true);
  CHECK_EQUAL(SQLITE_FULL, sqlite3_step(start()));

  sql->run("BEGIN");
  CHECK_EQUAL(SQLITE_OK, sqlite3_reset(start()));
  start("SELECT x FROM t");
  CHECK_EQUAL(SQLITE_FULL, sql->attempt("COMMIT"));
  CHECK(sql->attempt("INSERT INTO t VALUES(3)") != SQLITE_OK);
  STRCMP_EQUAL("", warning().c_str());
}

TEST(UncheckedCommit, a_failure_to_write_the_frames_is_reported) {
  check_reported(sqlite3_reset(start("INSERT INTO t VALUES(zeroblob(1200000)) RETURNING 1")));
}

TEST(UncheckedCommit, a_failure_without_changes_is_reported) {
  sqlite3_stmt* update = start("UPDATE t SET x = x RETURNING x");
  node->cluster().refuse_confirmation(true);
  check_reported(sqlite3_reset(update));
}

TEST(UncheckedCommit, a_failure_under_a_super_journal_is_reported) {
  sql->run("ATTACH '" + elsewhere.path() + "/a.db' AS a; CREATE TABLE a.u(x)");
  sql->run("ATTACH '" + elsewhere.path() + "/b.db' AS b; CREATE TABLE b.v(x)");
  sqlite3_stmt* insert = start();
  sql->run("INSERT INTO u VALUES(1); INSERT INTO v VALUES(1)");
  node->cluster().fill_log(true);
  check_reported(sqlite3_reset(insert));
}

TEST(UncheckedCommit, a_failure_in_the_close_of_a_blob_is_reported) {
  sqlite3_blob* blob = start_blob();
  node->cluster().fill_log(true);
  check_reported(sqlite3_blob_close(blob));
}

TEST(UncheckedCommit, a_blob_that_was_only_read_is_not_reported) {
  sql->run("UPDATE t SET x = zeroblob(10)");
  sqlite3_blob* blob = nullptr;
  CHECK_EQUAL(SQLITE_OK, sqlite3_blob_open(sql->handle(), "main", "t", "x", 1, 1, &blob));
  node->cluster().refuse_confirmation(true);
  CHECK_EQUAL(codec::kNotCommitted, sqlite3_blob_close(blob));
  STRCMP_EQUAL("", warning().c_str());
}

TEST(UncheckedCommit, a_write_to_a_blob_fails_once_its_lock_is_lost) {
  sqlite3_blob* blob = start_blob();
  CHECK_EQUAL(SQLITE_OK, sqlite3_blob_write(blob, "new", 3, 20000));
  node->cluster().lose_leadership(false);
  node->cluster().gain_leadership();

  CHECK_EQUAL(codec::kNotCommitted, sqlite3_blob_write(blob, "new", 3, 40000));
  STRCMP_CONTAINS("blob", sql->message().c_str());
  CHECK_EQUAL(codec::kNotCommitted, sqlite3_blob_close(blob));
  STRCMP_EQUAL("", warning().c_str());
  STRCMP_EQUAL("1", sql->value("SELECT x = zeroblob(50000) FROM t").c_str());
  CHECK_EQUAL(SQLITE_OK, sqlite3_blob_close(start_blob()));
}

TEST(UncheckedCommit, a_caller_that_checks_its_resets_is_not_reported) {
  connection_of(sql->handle(), "main")->errors().set_checks_resets();
  node->cluster().fill_log(true);
  CHECK_EQUAL(SQLITE_FULL, sqlite3_reset(start()));
  STRCMP_EQUAL("", warning().c_str());
}

TEST(UncheckedCommit, the_stack_tells_a_step_from_a_reset) {
  static bool was_in_step = false;
  static bool was_in_reset = false;
  const auto hook = [](void*) {
    was_in_step = is_inside_step();
    was_in_reset = is_inside_reset();
    return 0;
  };
  sqlite3_commit_hook(sql->handle(), hook, nullptr);

  CHECK_EQUAL(SQLITE_DONE, sqlite3_step(start()));
  CHECK_TRUE(was_in_step && !was_in_reset);
  CHECK_EQUAL(SQLITE_OK, sqlite3_reset(start()));
  CHECK_TRUE(was_in_reset && !was_in_step);

  sqlite3_blob* blob = start_blob();
  CHECK_FALSE(was_in_reset);
  CHECK_EQUAL(SQLITE_OK, sqlite3_blob_close(blob));
  CHECK_TRUE(was_in_reset && !was_in_step);
}

TEST(UncheckedCommit, an_empty_note_is_a_warning_for_a_day) {
  std::ofstream(note).close();
  STRCMP_CONTAINS(note.c_str(), warning().c_str());

  std::filesystem::last_write_time(note, std::filesystem::last_write_time(note) - std::chrono::hours(25));
  STRCMP_EQUAL("", warning().c_str());
}
