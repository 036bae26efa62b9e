// Transactions that write on their snapshot although the size of the database has changed since, and that are
// validated at COMMIT.

#include "tests/vfs/database_copy.h"
#include "tests/vfs/sqlite/deferred_fixture.h"
#include "tests/vfs/sqlite/sharing_vfs.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(CommitValidation, DeferredFixture) {
  std::unique_ptr<Sql> mine;
  std::unique_ptr<Sql> other;
  const std::string forty = "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) ";

  void setup() override {
    DeferredFixture::setup();
    node->timings().short_think_time =
        Clock::duration::zero();  // nobody gets the write lock before reading, except for a retry
    mine = std::make_unique<Sql>(*node);
    other = std::make_unique<Sql>(*node);
    other->run("CREATE TABLE log(x); CREATE TABLE n(id INTEGER PRIMARY KEY, i, x);" + forty +
               "INSERT INTO n SELECT i, 0, zeroblob(900) FROM k");
    teach(*other, "SELECT min(x) FROM u", "u");
  }
  void teardown() override {
    mine.reset();
    other.reset();
    DeferredFixture::teardown();
  }

  // Makes transactions that begin with `first_statement` a kind that has written.
  static void teach(Sql & sql, const std::string& first_statement, const std::string& table) {
    sql.run("BEGIN; " + first_statement + "; UPDATE " + table + " SET x = x; COMMIT");
  }
  // Begins a transaction that reads, on a connection without a cache or a place in the queue.
  void begin(const std::string& before = "") {
    mine = std::make_unique<Sql>(*node);
    mine->run(before + "; BEGIN; SELECT min(x) FROM u");
  }
  void grow() {
    other->run("INSERT INTO log VALUES(randomblob(20000))");
  }
  void check_commit_is_refused() {
    CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, mine->attempt("COMMIT"));
    CHECK_EQUAL(1, sqlite3_get_autocommit(mine->handle()));
    STRCMP_CONTAINS("transaction not committed", mine->message().c_str());
  }
  static void check_intact(Sql * sql) {
    CHECK(sql != nullptr);
    STRCMP_EQUAL("ok", sql->value("PRAGMA integrity_check").c_str());
  }
  std::string attach_second() {
    return "ATTACH 'file:" + directory.path() + "/second.db?vfs=dqlite' AS second";
  }
  sqlite3_stmt* open_cursor(const char* sql) {
    sqlite3_stmt* cursor = nullptr;
    CHECK_EQUAL(SQLITE_OK, sqlite3_prepare_v2(mine->handle(), sql, -1, &cursor, nullptr));
    CHECK_EQUAL(SQLITE_ROW, sqlite3_step(cursor));
    return cursor;
  }
};

TEST(CommitValidation, P11_a_transaction_commits_although_the_database_has_grown_or_shrunk) {
  for (const char* change : {"INSERT INTO log VALUES(randomblob(20000))", "DELETE FROM log"}) {
    begin();
    other->run(change);
    const std::string log = other->rows("SELECT hex(x) FROM log");
    mine->run("UPDATE n SET i = i + 1 WHERE id = 7; COMMIT");
    CHECK(log == mine->rows("SELECT hex(x) FROM log"));
    check_intact(mine.get());
  }
  STRCMP_EQUAL("2", other->value("SELECT sum(i) FROM n").c_str());
  check_intact(other.get());
}

TEST(CommitValidation, P11_a_database_with_auto_vacuum_may_have_been_truncated) {
  Sql writer(*node, "small.db");
  writer.run(
      "PRAGMA auto_vacuum = FULL; CREATE TABLE t(x); INSERT INTO t VALUES('old');"
      "CREATE TABLE log(x); INSERT INTO log VALUES(zeroblob(90000))");
  teach(writer, "SELECT max(x) FROM t", "t");
  Sql reader(*node, "small.db");
  reader.run("BEGIN; SELECT max(x) FROM t");
  writer.run("DELETE FROM log");
  const std::string size = writer.value("PRAGMA page_count");
  reader.run("UPDATE t SET x = 'new'; COMMIT");
  STRCMP_EQUAL(size.c_str(), reader.value("PRAGMA page_count").c_str());
  STRCMP_EQUAL("new", writer.value("SELECT x FROM t").c_str());
  check_intact(&writer);
}

TEST(CommitValidation, P11_a_transaction_that_writes_page_1_is_refused_and_its_retry_goes_first) {
  for (const char* write : {"UPDATE u SET x = zeroblob(9000)", "DELETE FROM n", "PRAGMA user_version = 7"}) {
    begin();
    grow();
    const std::string before = dump(*other);
    mine->run(write);
    check_commit_is_refused();
    CHECK(before == dump(*mine));
    mine->run("BEGIN; SELECT min(x) FROM u");
    other->busy_timeout(0);
    CHECK_EQUAL(SQLITE_BUSY, other->attempt("INSERT INTO log VALUES(1)"));
    other->busy_timeout(5000);
    mine->run(std::string(write) + "; COMMIT");
    check_intact(other.get());
  }
}

TEST(CommitValidation, P11_pages_that_were_allocated_and_rolled_back_do_not_replace_those_of_others) {
  for (int cache_pages = 1; cache_pages <= 24; cache_pages++) {
    begin("PRAGMA cache_size = " + std::to_string(cache_pages));
    grow();
    const std::string expected = other->rows("SELECT hex(x) FROM log");
    mine->run(
        "SAVEPOINT s; UPDATE n SET x = zeroblob(3000) WHERE id < 9; ROLLBACK TO s; RELEASE s;"
        "UPDATE n SET i = 1 - i");
    const int code = mine->attempt("COMMIT");
    CHECK(code == SQLITE_OK || code == SQLITE_BUSY_SNAPSHOT);
    check_intact(other.get());
    CHECK(expected == other->rows("SELECT hex(x) FROM log"));
  }
}

TEST(CommitValidation, P11_the_stamp_of_a_checkpoint_is_no_change) {
  node->checkpoint();
  begin();
  grow();
  node->checkpoint();
  grow();
  mine->run("UPDATE t SET x = 'new'; COMMIT");
  check_intact(other.get());
}

TEST(CommitValidation, P11_a_change_of_the_schema_is_a_conflict_at_the_first_write) {
  begin();
  other->run("CREATE INDEX by_i ON n(i)");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, mine->attempt("UPDATE n SET i = 1"));
}

TEST(CommitValidation, P11_a_kind_that_has_never_written_is_refused_at_its_first_write) {
  mine->run("BEGIN; SELECT max(x) FROM u");
  grow();
  for (int attempt = 0; attempt < 2; attempt++)
    CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, mine->attempt("UPDATE t SET x = 'new'"));
}

TEST(CommitValidation, P16_no_statement_is_refused_halfway_or_told_of_a_duplicate_that_does_not_exist) {
  other->run(
      "CREATE TABLE users(id INTEGER PRIMARY KEY, email, address); CREATE INDEX by_address ON users(address);"
      "CREATE UNIQUE INDEX by_email ON users(email); INSERT INTO users VALUES(1, 'first', 'a')");
  begin();
  other->run("INSERT INTO users VALUES(2, 'second', printf('%.1100c', 'x'))");
  mine->run("INSERT INTO users VALUES(3, 'new', 'a'); DELETE FROM users WHERE id = 1");
  STRCMP_EQUAL("new", mine->value("SELECT group_concat(email) FROM users").c_str());
  check_commit_is_refused();
  STRCMP_EQUAL("first,second", mine->value("SELECT group_concat(email) FROM users").c_str());
}

TEST(CommitValidation, P16_integrity_check_and_copies_see_the_snapshot_with_the_own_changes) {
  begin();
  grow();
  mine->run("UPDATE t SET x = 'new'");
  check_intact(mine.get());
  const std::unique_ptr<Sql> copy = serialized_copy(*mine);
  check_intact(copy.get());
  STRCMP_EQUAL("new0", copy->value("SELECT x || (SELECT count(*) FROM log) FROM t").c_str());
  check_commit_is_refused();  // it has read every page
}

TEST(CommitValidation, P14_a_changed_page_that_is_read_after_the_first_write_is_a_conflict) {
  for (const char* write : {"UPDATE t SET x = 'lost'", "UPDATE t SET x = 'lost' WHERE id = 0"}) {
    begin();
    const std::string count = other->value("SELECT count(*) FROM log");
    grow();
    mine->run(write);
    STRCMP_EQUAL(count.c_str(), mine->value("SELECT count(*) FROM log").c_str());
    check_commit_is_refused();
    STRCMP_EQUAL("old", mine->value("SELECT x FROM t").c_str());
  }
}

TEST(CommitValidation, P14_a_change_before_a_checkpoint_is_a_conflict_too) {
  Sql writer(*node, "large.db", "&page_size=512");
  Sql reader(*node, "large.db");
  writer.run("CREATE TABLE t(x); INSERT INTO t VALUES('old'); CREATE TABLE log(x)");
  writer.run("INSERT INTO log VALUES(zeroblob(20000))");  // so `n` is far from the others
  writer.run("CREATE TABLE n(x); INSERT INTO n VALUES('n')");
  teach(writer, "SELECT max(x) FROM t", "t");
  reader.run("BEGIN; SELECT max(x) FROM t");
  writer.run("UPDATE n SET x = zeroblob(9000)");
  node->checkpoint();
  // With so many pages, changes that no snapshot can ask about are forgotten.
  writer.run("INSERT INTO log VALUES(zeroblob(9000000))");
  reader.run("UPDATE t SET x = 'new'");
  Sql(*node, "large.db").value("SELECT count(*) FROM t");
  STRCMP_EQUAL("n", reader.value("SELECT x FROM n").c_str());
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, reader.attempt("COMMIT"));
}

TEST(CommitValidation, P15_a_statement_that_outlives_the_commit_keeps_one_real_state) {
  for (const char* end : {"COMMIT", "ROLLBACK"}) {
    begin();
    const std::string before = dump(*other);
    sqlite3_stmt* cursor = open_cursor("SELECT id FROM n");
    grow();
    mine->run("UPDATE t SET x = 'new'");
    CHECK_EQUAL(*end == 'C' ? SQLITE_BUSY_SNAPSHOT : SQLITE_OK, mine->attempt(end));
    const std::unique_ptr<Sql> copy = backup_copy(*mine);
    check_intact(copy.get());
    CHECK(before == dump(*copy));
    int rows = 1;
    while (sqlite3_step(cursor) == SQLITE_ROW) rows++;
    CHECK_EQUAL(SQLITE_OK, sqlite3_finalize(cursor));
    CHECK_EQUAL(40, rows);
  }
}

TEST(CommitValidation, a_conflict_names_a_select_that_is_still_open) {
  mine = std::make_unique<Sql>(*node);
  sqlite3_stmt* cursor = open_cursor("SELECT id FROM n");
  other->run("UPDATE n SET x = 'changed'");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, mine->attempt("UPDATE t SET x = 'new'"));
  STRCMP_CONTAINS("a SELECT on this connection is still open", mine->message().c_str());
  sqlite3_finalize(cursor);
  mine->run("UPDATE t SET x = 'new'");
}

TEST(CommitValidation, P15_a_statement_of_another_handle_with_the_same_cache_ends_with_an_error) {
  mine = std::make_unique<Sql>(uri_with_shared_cache(*node));
  Sql writer(uri_with_shared_cache(*node));
  writer.run("BEGIN; SELECT min(x) FROM u");
  sqlite3_stmt* cursor = open_cursor("SELECT id FROM n");
  grow();
  writer.run("UPDATE t SET x = 'new'; COMMIT");
  while (sqlite3_step(cursor) == SQLITE_ROW) continue;
  CHECK_EQUAL(codec::kSnapshotLost, sqlite3_finalize(cursor));
  STRCMP_EQUAL("new", mine->value("SELECT x FROM t").c_str());
  check_intact(mine.get());
}

TEST(CommitValidation, P12_a_refused_commit_has_no_effect_in_any_replicated_database) {
  other->run(attach_second() +
             "; CREATE TABLE second.s(x); CREATE TABLE second.r(x); INSERT INTO s VALUES(0)");
  teach(*other, "SELECT x FROM s", "s");
  const std::pair<const char*, const char*> cases[] = {
      {"INSERT INTO log VALUES(zeroblob(20000))", "UPDATE s SET x = 1; INSERT INTO log VALUES(1)"},
      {"INSERT INTO log VALUES(zeroblob(20000))", "UPDATE s SET x = 1; DELETE FROM log WHERE x = 1"},
      {"INSERT INTO r VALUES(zeroblob(20000))", "INSERT INTO r VALUES(1); UPDATE t SET x = 1"},
      {"INSERT INTO r VALUES(zeroblob(20000))", "DELETE FROM r WHERE x = 1; UPDATE t SET x = 1"},
      {"INSERT INTO r VALUES(zeroblob(20000))", "UPDATE s SET x = zeroblob(9000); UPDATE t SET x = 1"}};
  for (const auto& [change, writes] : cases) {
    begin(attach_second());
    mine->run("SELECT x FROM s");
    other->run(change);
    mine->run(writes);
    check_commit_is_refused();
    for (Sql* sql : {mine.get(), other.get()})
      STRCMP_EQUAL("old0", sql->value("SELECT t.x || s.x FROM t, s").c_str());
  }
  begin(attach_second());
  mine->run("SELECT x FROM s");
  other->run("INSERT INTO r VALUES(zeroblob(20000))");
  mine->run("UPDATE s SET x = 1; UPDATE t SET x = 'new'; COMMIT");
  STRCMP_EQUAL("new1", other->value("SELECT t.x || s.x FROM t, s").c_str());
  check_intact(other.get());
}

TEST(CommitValidation, P12_nor_in_a_plain_database) {
  const TemporaryDirectory elsewhere;
  const std::string file = "ATTACH 'file:" + elsewhere.path() + "/plain.db?vfs=unix' AS p";
  for (const std::string& attach :
       {std::string("ATTACH ':memory:' AS p"), file, file + "; PRAGMA p.journal_mode = WAL"}) {
    begin(attach + "; CREATE TABLE IF NOT EXISTS p.m(x)");
    grow();
    mine->run("INSERT INTO m VALUES(1); INSERT INTO log VALUES(1)");
    check_commit_is_refused();
    STRCMP_EQUAL("0", mine->value("SELECT count(*) FROM m").c_str());
    // A transaction that changes only the plain database is not refused.
    begin(attach + "; CREATE TABLE IF NOT EXISTS p.m(x)");
    grow();
    mine->run("INSERT INTO m VALUES(1); DELETE FROM log WHERE x = 1; COMMIT; DELETE FROM m");
  }
}

TEST(CommitValidation, P12_behind_a_plain_database_the_first_write_is_refused) {
  const TemporaryDirectory elsewhere;
  Sql plain("file:" + elsewhere.path() + "/plain.db?vfs=unix");
  plain.run("ATTACH 'file:" + directory.path() + "/app.db?vfs=dqlite' AS ours; BEGIN; SELECT min(x) FROM u");
  grow();
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, plain.attempt("UPDATE t SET x = 'new'"));
}

TEST(CommitValidation, P10_a_transaction_fails_if_the_tip_under_it_is_discarded) {
  begin();
  node->cluster().pause();
  std::future<int> growth = propose(*other, "INSERT INTO log VALUES(zeroblob(20000))");
  mine->run("UPDATE t SET x = 'lost'");
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, growth.get());
  check_commit_is_refused();
  STRCMP_EQUAL("old", mine->value("SELECT x FROM t").c_str());
  check_intact(mine.get());
}
