// Transactions that read first and stand apart: they write although the database has grown or shrunk since.

#include "tests/vfs/sqlite/read_first_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(StandApart, ReadFirstFixture){};

TEST(StandApart, P11_who_thinks_long_may_write_though_the_database_has_grown_meanwhile) {
  Sql one(*node);
  Sql other(*node);
  one.run("CREATE TABLE log(x); CREATE TABLE v(x); INSERT INTO v VALUES('v')");
  const auto think = [&] {
    other.run("BEGIN");
    STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
    one.run("INSERT INTO log VALUES(zeroblob(20000))");
  };
  think();
  other.run("UPDATE t SET x = 'written'; PRAGMA user_version = 7; COMMIT");
  STRCMP_EQUAL("written", one.value("SELECT x FROM t").c_str());
  STRCMP_EQUAL("7", one.value("PRAGMA user_version").c_str());
  STRCMP_EQUAL("ok", one.value("PRAGMA integrity_check").c_str());
  // The transaction may neither write to a table that has grown, nor allocate a page. After the refusal the
  // next attempt has the write turn first.
  for (const char* write : {"INSERT INTO v VALUES(zeroblob(9000))", "INSERT INTO log VALUES('log')"}) {
    think();
    other.run("UPDATE t SET x = 'lost'");
    int code = other.attempt(write);
    if (code == SQLITE_OK) code = other.attempt("COMMIT");
    CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, code);
    if (sqlite3_get_autocommit(other.handle()) == 0) other.run("ROLLBACK");
    STRCMP_EQUAL("written", other.value("SELECT x FROM t").c_str());
    other.run("BEGIN");
    STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
    one.busy_timeout(0);
    CHECK_EQUAL(SQLITE_BUSY, one.attempt("INSERT INTO log VALUES(zeroblob(20000))"));
    one.busy_timeout(5000);
    other.run(write);
    other.run("COMMIT");
    STRCMP_EQUAL("ok", one.value("PRAGMA integrity_check").c_str());
  }
}

TEST(StandApart, P11_pages_that_were_allocated_and_rolled_back_do_not_replace_those_of_others) {
  Sql one(*node);
  one.run(
      "CREATE TABLE log(x); CREATE TABLE n(id INTEGER PRIMARY KEY, i, x);"
      "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 200) "
      "INSERT INTO n SELECT i, 0, zeroblob(300) FROM k");
  for (int cache_pages = 1; cache_pages <= 24; cache_pages++) {
    Sql other(*node);
    other.run("PRAGMA cache_size = " + std::to_string(cache_pages) + "; BEGIN");
    STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
    one.run("INSERT INTO log VALUES(randomblob(60000))");
    const std::string expected = one.rows("SELECT hex(x) FROM log");
    const int code = other.attempt(
        "SAVEPOINT s; UPDATE n SET x = zeroblob(3000) WHERE id < 9; ROLLBACK TO s; RELEASE s;"
        "UPDATE n SET i = 1 - i; COMMIT");
    CHECK(code == SQLITE_OK || code == SQLITE_BUSY_SNAPSHOT);
    STRCMP_EQUAL("ok", one.value("PRAGMA integrity_check").c_str());
    CHECK(expected == one.rows("SELECT hex(x) FROM log"));
  }
}

TEST(StandApart, P16_that_a_table_has_grown_matters_to_those_alone_who_look_at_its_end) {
  Sql one(*node);
  Sql other(*node);
  const std::string add =
      "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) "
      "INSERT INTO log(x) SELECT zeroblob(900) FROM k";
  one.run("CREATE TABLE log(id INTEGER PRIMARY KEY, x); " + add);
  for (const char* then : {"", "SELECT max(id) FROM log", "INSERT INTO log(x) VALUES('end')"}) {
    other.run("BEGIN");
    STRCMP_EQUAL("900", other.value("SELECT length(x) FROM log WHERE id = 2").c_str());
    one.run(add);
    other.run("UPDATE log SET x = zeroblob(900) WHERE id = 2");
    CHECK_EQUAL(*then == 0 ? SQLITE_OK : SQLITE_BUSY_SNAPSHOT, other.attempt(then));
    other.run(*then == 0 ? "COMMIT" : "ROLLBACK");
    STRCMP_EQUAL("ok", one.value("PRAGMA integrity_check").c_str());
  }
  STRCMP_EQUAL("160", other.value("SELECT count(*) FROM log").c_str());
}

TEST(StandApart, P16_pages_that_are_split_or_merged_matter_to_those_alone_who_look_at_their_rows) {
  Sql one(*node);
  Sql other(*node);
  one.run(
      "CREATE TABLE n(id INTEGER PRIMARY KEY, x); WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k "
      "WHERE i < 200) INSERT INTO n SELECT 10 * i, zeroblob(900) FROM k");
  for (const char* change :
       {"INSERT INTO n VALUES(1001, zeroblob(3000))", "DELETE FROM n WHERE id BETWEEN 900 AND 1100"}) {
    other.run("PRAGMA shrink_memory; BEGIN; SELECT count(*) FROM n WHERE id IN (20, 1990)");
    one.run(change);
    other.run("UPDATE n SET x = zeroblob(900) WHERE id IN (20, 1990)");
    CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("SELECT count(*) FROM n WHERE id BETWEEN 990 AND 1010"));
    other.run("ROLLBACK; BEGIN; UPDATE u SET x = x; COMMIT");
  }
}

TEST(StandApart, P12_a_statement_that_was_refused_halfway_is_never_committed) {
  Sql one(*node);
  Sql other(*node);
  one.run("CREATE TABLE n(id INTEGER PRIMARY KEY, i, x)");
  one.run(
      "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) "
      "INSERT INTO n SELECT i, 0, zeroblob(900) FROM k");
  other.run("BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
  one.run("UPDATE n SET x = zeroblob(9000) WHERE id = 20");  // on pages that `other` has not read
  const int refusal = other.attempt("UPDATE n SET i = 1");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, refusal);
  CHECK_EQUAL(0, sqlite3_get_autocommit(other.handle()));
  const int code = other.attempt("COMMIT");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, code);
  CHECK_EQUAL(1, sqlite3_get_autocommit(other.handle()));
  STRCMP_EQUAL("0", other.value("SELECT sum(i) FROM n").c_str());
}

TEST(StandApart, P12_nor_is_what_it_changed_in_another_database) {
  Sql one(*node);
  one.run("CREATE TABLE n(id INTEGER PRIMARY KEY, i, x)");
  one.run(
      "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) "
      "INSERT INTO n SELECT i, 0, zeroblob(900) FROM k");
  const std::string replicated = "'file:" + directory.path() + "/second.db?vfs=dqlite'";
  const std::string plain = "'file:" + directory.path() + "-plain.db?vfs=unix'";
  int row = 20;  // each has no overflow page yet, so the free list stays empty
  for (const std::string& name : {replicated, plain, std::string("':memory:'")}) {
    Sql other(*node);
    other.run("ATTACH " + name + " AS second");
    other.run(
        "CREATE TABLE second.m(id INTEGER PRIMARY KEY, i);"
        "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) "
        "INSERT INTO m SELECT i, 0 FROM k");
    other.run("BEGIN");
    STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
    one.run("UPDATE n SET x = zeroblob(9000) WHERE id = " + std::to_string(row++));
    other.run("UPDATE t SET x = 'never' WHERE id = 9");  // there is none
    const int refusal = other.attempt("UPDATE m SET i = 1 + (SELECT i FROM n WHERE n.id = m.id)");
    CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, refusal);
    const int code = other.attempt("COMMIT");
    CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, code);
    CHECK_EQUAL(1, sqlite3_get_autocommit(other.handle()));
    STRCMP_EQUAL("0", other.value("SELECT sum(i) FROM m").c_str());
  }
  std::remove((directory.path() + "-plain.db").c_str());
}

TEST(StandApart, P12_where_a_plain_database_would_be_committed_first_all_is_rolled_back_at_once) {
  Sql one(*node);
  one.run("CREATE TABLE n(id INTEGER PRIMARY KEY, i, x)");
  const std::string rows = "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) ";
  one.run(rows + "INSERT INTO n SELECT i, 0, zeroblob(900) FROM k");
  const TemporaryDirectory elsewhere;
  Sql other("file:" + elsewhere.path() + "/plain.db?vfs=unix");
  other.run("ATTACH 'file:" + directory.path() + "/app.db?vfs=dqlite' AS ours");
  other.run("CREATE TABLE m(id INTEGER PRIMARY KEY, i); " + rows + "INSERT INTO m SELECT i, 0 FROM k; BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
  one.run("UPDATE n SET x = zeroblob(9000) WHERE id = 20");
  other.run("UPDATE t SET x = 'never' WHERE id = 9");  // there is none
  CHECK_EQUAL(kSnapshotLost, other.attempt("UPDATE m SET i = 1 + (SELECT i FROM n WHERE n.id = m.id)"));
  CHECK_EQUAL(1, sqlite3_get_autocommit(other.handle()));
  STRCMP_EQUAL("0", other.value("SELECT sum(i) FROM m").c_str());
}

TEST(StandApart, P11_the_stamp_of_a_checkpoint_is_no_change) {
  Sql one(*node);
  Sql other(*node);
  one.run("CREATE TABLE log(x)");
  node->checkpoint();
  other.run("BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
  one.run("INSERT INTO log VALUES(zeroblob(20000))");
  node->checkpoint();
  one.run("INSERT INTO log VALUES(zeroblob(20000))");
  other.run("UPDATE t SET x = 'written'; COMMIT");
  STRCMP_EQUAL("ok", one.value("PRAGMA integrity_check").c_str());
}

TEST(StandApart, P15_what_was_changed_before_a_checkpoint_is_looked_through_as_well) {
  Sql one(*node, "large.db", "&page_size=512");
  Sql other(*node, "large.db");
  one.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 'old')");
  one.run("CREATE TABLE u(id INTEGER PRIMARY KEY, x); INSERT INTO u VALUES(1, 'other')");
  one.run("CREATE TABLE log(x); INSERT INTO log VALUES(zeroblob(20000))");  // so `n` is far from the others
  one.run("CREATE TABLE n(id INTEGER PRIMARY KEY, x); INSERT INTO n VALUES(1, 'n')");
  other.run("BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
  one.run("UPDATE n SET x = zeroblob(9000)");
  node->checkpoint();
  // With so many pages it is forgotten which were changed before the checkpoint.
  one.run("INSERT INTO log VALUES(zeroblob(9000000))");
  other.run("UPDATE t SET x = 'written'");
  Sql(*node, "large.db").value("SELECT count(*) FROM u");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("SELECT x FROM n"));
  other.run("ROLLBACK");
}

TEST(StandApart, P11_a_rollback_of_one_that_stands_apart_finds_the_size_that_it_knew) {
  Sql one(*node);
  Sql other(*node);
  const std::string before = other.value("PRAGMA page_count");
  sqlite3_stmt* reads = nullptr;
  CHECK_EQUAL(SQLITE_OK, sqlite3_prepare_v2(other.handle(), "SELECT id FROM u", -1, &reads, nullptr));
  CHECK_EQUAL(SQLITE_ROW, sqlite3_step(reads));
  one.run("UPDATE t SET x = zeroblob(20000)");
  other.run("BEGIN; INSERT INTO u(x) VALUES(zeroblob(9000)); ROLLBACK");
  STRCMP_EQUAL(before.c_str(), other.value("PRAGMA page_count").c_str());
  sqlite3_finalize(reads);
  STRCMP_EQUAL("ok", other.value("PRAGMA integrity_check").c_str());
}
