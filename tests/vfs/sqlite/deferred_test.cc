// Transactions that are deferred, and are expected to write since others that began alike did.
// They depend on uncommitted proposals, and never show them.

#include "tests/vfs/sqlite/deferred_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(Deferred, DeferredFixture){};

TEST(Deferred, P1_what_nobody_changed_is_read_at_once_and_what_is_under_way_when_it_is_committed) {
  Sql one(*node);
  Sql other(*node);
  Sql plain(*node);
  node->cluster().pause();
  std::future<int> first = propose(one, "UPDATE t SET x = 'new'");
  other.run("BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT x FROM u").c_str());
  std::future<std::string> seen = read_async(other, "SELECT x FROM t");
  CHECK_TRUE(is_waiting(seen));
  STRCMP_EQUAL("old", plain.value("SELECT x FROM t").c_str());
  node->cluster().resume();
  STRCMP_EQUAL("new", seen.get().c_str());
  STRCMP_EQUAL("new", plain.value("SELECT x FROM t").c_str());
  LONGS_EQUAL(SQLITE_OK, first.get());
  other.run("UPDATE t SET x = x || 'er'; COMMIT");
  STRCMP_EQUAL("newer", plain.value("SELECT x FROM t").c_str());
}

TEST(Deferred, B1_those_that_touch_other_pages_are_under_way_together) {
  Sql sqls[] = {Sql(*node), Sql(*node)};
  node->cluster().pause();
  std::future<int> first = propose(sqls[0], "BEGIN; SELECT x FROM t; UPDATE t SET x = 'a'; COMMIT");
  std::future<int> second = propose(sqls[1], "BEGIN; SELECT x FROM u; UPDATE u SET x = 'b'; COMMIT");
  CHECK_TRUE(is_waiting(first));
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(SQLITE_OK, second.get());
  STRCMP_EQUAL("a|b\n", sqls[0].rows("SELECT t.x, u.x FROM t, u").c_str());
}

TEST(Deferred, P3_what_is_discarded_is_never_seen_and_its_reader_continues_with_what_is_committed) {
  Sql one(*node);
  Sql other(*node);
  other.run("PRAGMA cache_size = 0");
  node->cluster().pause();
  std::future<int> lost = propose(one, "UPDATE t SET x = 'lost'");
  other.run("BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT x FROM u").c_str());
  std::future<std::string> seen = read_async(other, "SELECT x FROM t");
  CHECK_TRUE(is_waiting(seen));
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  STRCMP_EQUAL("old", seen.get().c_str());
  one.run("UPDATE t SET x = 'kept'");
  one.run("UPDATE u SET x = 'kept'");
  STRCMP_EQUAL("old|other\n", other.rows("SELECT t.x, u.x FROM t, u").c_str());
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("UPDATE t SET x = 'on it'"));
  other.run("ROLLBACK");
  STRCMP_EQUAL("kept", other.value("SELECT x FROM t").c_str());
}

TEST(Deferred, P4_without_a_majority_the_committed_state_is_read_after_a_while) {
  Sql one(*node);
  Sql other(*node);
  node->cluster().pause();
  std::future<int> first = propose(one, "UPDATE t SET x = 'soon'");
  other.run("BEGIN");
  STRCMP_EQUAL("old", other.value("SELECT x FROM t").c_str());
  STRCMP_EQUAL("old|other\n", other.rows("SELECT t.x, u.x FROM t, u").c_str());
  other.run("COMMIT");
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  STRCMP_EQUAL("soon", other.value("SELECT x FROM t").c_str());
}

TEST(Deferred, P2_what_the_cache_has_of_a_transaction_that_could_see_it_is_not_shown_either) {
  Sql one(*node);
  Sql other(*node, "app.db", "&timeout=50ms");
  node->cluster().pause();
  std::future<int> first = propose(one, "UPDATE t SET x = 'soon'");
  other.run("BEGIN IMMEDIATE");
  STRCMP_EQUAL("soon", other.value("SELECT x FROM t").c_str());
  LONGS_EQUAL(SQLITE_NOMEM, other.attempt("ROLLBACK"));  // it waits for the commit until its timeout
  other.run("BEGIN");
  std::future<std::string> seen = read_async(other, "SELECT x FROM t");
  CHECK_TRUE(is_waiting(seen));
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, first.get());
  STRCMP_EQUAL("old", seen.get().c_str());
}

TEST(Deferred, P1_the_size_of_the_database_is_a_committed_one) {
  Sql one(*node);
  Sql other(*node);
  const std::string before = other.value("PRAGMA page_count");
  node->cluster().pause();
  std::future<int> first = propose(one, "INSERT INTO t(x) VALUES(zeroblob(50000))");
  other.run("BEGIN");
  std::future<std::string> seen = read_async(other, "PRAGMA page_count");
  CHECK_TRUE(is_waiting(seen));
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, first.get());
  STRCMP_EQUAL(before.c_str(), seen.get().c_str());
}

TEST(Deferred, P14_who_thinks_long_may_write_where_others_wrote_elsewhere_meanwhile) {
  Sql one(*node);
  Sql other(*node);
  other.run("BEGIN");
  STRCMP_EQUAL("old", other.value("SELECT min(x) FROM t").c_str());
  one.run("UPDATE u SET x = 'new'");
  one.run("UPDATE u SET x = 'newer'");
  node->checkpoint();
  one.run("UPDATE u SET x = 'newest'");
  other.run("UPDATE t SET x = (SELECT x FROM u)");  // reads the row that is committed by now
  STRCMP_EQUAL("newest|newest\n", other.rows("SELECT t.x, u.x FROM t, u").c_str());
  other.run("COMMIT");
  STRCMP_EQUAL("newest|newest\n", one.rows("SELECT t.x, u.x FROM t, u").c_str());
  STRCMP_EQUAL("newest|newest\n", other.rows("SELECT t.x, u.x FROM t, u").c_str());
  STRCMP_EQUAL("ok", other.value("PRAGMA integrity_check").c_str());
}

TEST(Deferred, P18_the_frames_of_a_tip_that_was_shown_before_are_not_taken_for_its_own) {
  Sql one(*node);
  Sql other(*node, "app.db", "&timeout=2s");  // its last COMMIT must succeed on a busy machine
  node->cluster().pause();
  std::future<int> first = propose(one, "UPDATE t SET x = 'new'");
  LONGS_EQUAL(SQLITE_NOMEM, other.attempt("BEGIN IMMEDIATE; SELECT x FROM t; ROLLBACK"));  // it has timed out
  other.run("BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  other.run("UPDATE u SET x = 'mine'; COMMIT");
  STRCMP_EQUAL("new|mine\n", other.rows("SELECT t.x, u.x FROM t, u").c_str());
  STRCMP_EQUAL("new|mine\n", one.rows("SELECT t.x, u.x FROM t, u").c_str());
}

TEST(Deferred, V_A6_a_commit_that_another_database_refuses_shows_nothing_to_an_open_select) {
  Sql one(*node);
  Sql other(*node);
  other.run("ATTACH 'file:" + directory.path() + "/second.db?vfs=dqlite' AS second");
  other.run(
      "CREATE TABLE second.m(id INTEGER PRIMARY KEY, i, x);"
      "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) "
      "INSERT INTO m SELECT i, 0, zeroblob(900) FROM k");
  Sql direct(*node, "second.db");
  node->timings().short_think_time =
      Clock::duration::zero();  // this kind has written, and reads without the write lock
  direct.run("BEGIN; SELECT i FROM m WHERE id = 1; UPDATE m SET i = 0; COMMIT");
  other.run("PRAGMA main.cache_size = 0; CREATE TABLE n(id INTEGER PRIMARY KEY, i, x)");
  other.run("INSERT INTO n SELECT * FROM m; PRAGMA cache_size = 0");
  other.run("BEGIN");
  sqlite3_stmt* reads = nullptr;
  CHECK_EQUAL(SQLITE_OK,
              sqlite3_prepare_v2(other.handle(), "SELECT i FROM n ORDER BY id", -1, &reads, nullptr));
  CHECK_EQUAL(SQLITE_ROW, sqlite3_step(reads));
  STRCMP_EQUAL("0", other.value("SELECT i FROM m WHERE id = 1").c_str());
  direct.run("CREATE TABLE IF NOT EXISTS l(x)");
  other.run("ROLLBACK");
  sqlite3_reset(reads);
  other.run("BEGIN");
  CHECK_EQUAL(SQLITE_ROW, sqlite3_step(reads));
  STRCMP_EQUAL("0", other.value("SELECT i FROM m WHERE id = 1").c_str());
  direct.run("INSERT INTO l VALUES(zeroblob(20000))");
  other.run(
      "UPDATE n SET i = 1; UPDATE m SET i = 1 WHERE id = 1; INSERT INTO m VALUES(99, 1, zeroblob(9000))");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("COMMIT"));
  int sum = 0;
  int code = 0;
  while ((code = sqlite3_step(reads)) == SQLITE_ROW) sum += sqlite3_column_int(reads, 0);
  CHECK_EQUAL(SQLITE_DONE, code);
  CHECK_EQUAL(0, sum);
  one.busy_timeout(0);
  sqlite3_finalize(reads);
  one.run("UPDATE n SET i = 0");
  STRCMP_EQUAL("0|0\n", other.rows("SELECT sum(n.i), sum(m.i) FROM n, m").c_str());
}

TEST(Deferred, P9_who_writes_again_while_a_select_is_open_may_do_so_unless_others_changed_what_it_read) {
  Sql one(*node);
  Sql other(*node);
  sqlite3_stmt* reads = nullptr;
  CHECK_EQUAL(SQLITE_OK, sqlite3_prepare_v2(other.handle(), "SELECT x FROM t", -1, &reads, nullptr));
  CHECK_EQUAL(SQLITE_ROW, sqlite3_step(reads));
  one.run("UPDATE u SET x = 'new'");
  other.run("UPDATE u SET x = x || 'er'");
  other.run("UPDATE u SET x = x || 'er'");
  STRCMP_EQUAL("newerer", one.value("SELECT x FROM u").c_str());
  one.run("PRAGMA user_version = 3");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("UPDATE u SET x = 'lost'"));
  sqlite3_finalize(reads);
  STRCMP_EQUAL("newerer", other.value("SELECT x FROM u").c_str());
}

TEST(Deferred, P14_who_has_read_what_another_one_changed_meanwhile_is_refused) {
  Sql one(*node);
  Sql other(*node);
  other.run("BEGIN");
  STRCMP_EQUAL("old", other.value("SELECT min(x) FROM t").c_str());
  one.run("UPDATE t SET x = 'new'");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("UPDATE u SET x = 'wrong'"));
  other.run("ROLLBACK");
}

TEST(Deferred, P7_a_page_that_sqlite_made_itself_and_never_read_counts_as_read) {
  Sql one(*node);
  Sql other(*node);
  other.run("BEGIN; SELECT min(x) FROM u; COMMIT");  // the next of this kind keeps SQLite's cache
  other.run(
      "WITH RECURSIVE k(i) AS (SELECT 2 UNION ALL SELECT i + 1 FROM k WHERE i < 9) "
      "INSERT INTO t SELECT i, zeroblob(1500) FROM k");
  other.run("BEGIN");
  STRCMP_EQUAL("other", other.value("SELECT min(x) FROM u").c_str());
  one.run("UPDATE t SET x = randomblob(1500) WHERE id = 9");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("UPDATE t SET x = randomblob(1500) WHERE id = 8"));
}

TEST(Deferred, P9_a_statement_that_reads_on_after_the_end_sees_one_state) {
  Sql one(*node);
  Sql other(*node);
  one.run("CREATE TABLE n(id INTEGER PRIMARY KEY, i, filler)");
  one.run(
      "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 60) "
      "INSERT INTO n SELECT i, 0, zeroblob(900) FROM k");
  other.run("PRAGMA cache_size = 0");
  for (const char* end : {"COMMIT", "ROLLBACK"}) {
    one.run("UPDATE n SET i = 0");
    other.run("BEGIN");
    sqlite3_stmt* reads = nullptr;
    CHECK_EQUAL(SQLITE_OK,
                sqlite3_prepare_v2(other.handle(), "SELECT i FROM n ORDER BY id", -1, &reads, nullptr));
    CHECK_EQUAL(SQLITE_ROW, sqlite3_step(reads));
    one.run("UPDATE n SET i = 1 WHERE id > 30");
    other.run("UPDATE u SET x = 'written'");
    other.run(end);
    one.run("UPDATE n SET i = 2 WHERE id > 20");
    node->checkpoint();
    int sum = 0;
    int code = 0;
    while ((code = sqlite3_step(reads)) == SQLITE_ROW) sum += sqlite3_column_int(reads, 0);
    CHECK_EQUAL(SQLITE_DONE, code);
    CHECK_EQUAL(30, sum);
    sqlite3_finalize(reads);
    CHECK_EQUAL(80, std::stoi(other.value("SELECT sum(i) FROM n")));
  }
}

TEST(Deferred, P10_A1_iii_what_depends_on_a_lost_tip_since_it_writes_can_only_end) {
  Sql one(*node);
  Sql other(*node);
  other.run("BEGIN");
  STRCMP_EQUAL("old", other.value("SELECT min(x) FROM t").c_str());
  node->cluster().pause();
  std::future<int> lost = propose(one, "UPDATE u SET x = 'lost'");
  other.run("UPDATE t SET x = 'on it'");
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  CHECK_EQUAL(codec::kNotCommitted, other.attempt("SELECT x FROM u; COMMIT"));
  if (sqlite3_get_autocommit(other.handle()) == 0) other.run("ROLLBACK");
  STRCMP_EQUAL("old|other\n", other.rows("SELECT t.x, u.x FROM t, u").c_str());
}

TEST(Deferred, P6_a_commit_does_not_wait_for_the_tip_of_a_database_that_it_has_only_read) {
  Sql one(*node);
  Sql other(*node);
  other.run("ATTACH 'file:" + directory.path() +
            "/second.db?vfs=dqlite' AS second; CREATE TABLE second.m(x)");
  node->cluster().pause();
  std::future<int> first = propose(one, "UPDATE t SET x = 'new'");
  std::future<int> second = propose(other, "BEGIN; SELECT x FROM u; INSERT INTO m VALUES(1); COMMIT");
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(SQLITE_OK, second.get());
}

TEST(Deferred, P8_pages_of_earlier_transactions_are_no_conflict_for_one_that_thinks_long) {
  node->timings().short_think_time = Clock::duration::zero();
  Sql one(*node);
  Sql other(*node);
  other.run("SELECT x FROM t; BEGIN; SELECT x FROM u");
  one.busy_timeout(0);
  one.run("UPDATE t SET x = 'new'");
  other.run("UPDATE u SET x = 'mine'; COMMIT");
  STRCMP_EQUAL("new|mine\n", one.rows("SELECT t.x, u.x FROM t, u").c_str());
}

TEST(Deferred, P8_nor_for_the_first_of_its_kind) {
  Sql one(*node);
  Sql other(*node);
  other.run("SELECT x FROM t; BEGIN; SELECT id, x FROM u");
  one.run("UPDATE t SET x = 'new'");
  other.run("UPDATE u SET x = 'mine'; COMMIT");
  STRCMP_EQUAL("new|mine\n", one.rows("SELECT t.x, u.x FROM t, u").c_str());
}

TEST(Deferred, P8_nor_for_a_kind_that_seldom_writes) {
  Sql one(*node);
  Sql other(*node);
  other.run("BEGIN; SELECT x FROM u; UPDATE u SET x = 'once'; COMMIT");
  for (int i = 0; i < 10; i++) other.run("BEGIN; SELECT x FROM u; COMMIT");
  other.run("SELECT x FROM t; BEGIN; SELECT x FROM u");
  one.run("UPDATE t SET x = 'new'");
  other.run("UPDATE u SET x = 'mine'; COMMIT");
  STRCMP_EQUAL("new|mine\n", one.rows("SELECT t.x, u.x FROM t, u").c_str());
}

TEST(Deferred, P8_nor_for_one_that_is_retried_and_thinks_until_its_reservation_expires) {
  Sql one(*node);
  Sql other(*node);
  other.run("BEGIN; SELECT x FROM u");
  one.run("UPDATE u SET x = 'first'");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt("UPDATE u SET x = 'mine'"));
  STRCMP_CONTAINS("has changed data that this transaction read from app.db", other.message().c_str());
  other.run("ROLLBACK; SELECT x FROM t; BEGIN; SELECT x FROM u");
  one.run("UPDATE t SET x = 'new'");
  other.run("UPDATE u SET x = 'mine'; COMMIT");
  STRCMP_EQUAL("new|mine\n", one.rows("SELECT t.x, u.x FROM t, u").c_str());
}

TEST(Deferred, P13_who_would_see_half_of_a_transaction_over_two_databases_is_refused) {
  Sql one(*node);
  Sql other(*node);
  const std::string attach = "ATTACH 'file:" + directory.path() + "/second.db?vfs=dqlite' AS second";
  one.run(attach + "; CREATE TABLE second.m(x); INSERT INTO m VALUES('old')");
  other.run(attach);
  const std::string write = "UPDATE t SET x = x || ' ' || (SELECT x FROM m)";
  other.run("BEGIN; SELECT min(u.x) FROM u, m");
  one.run("BEGIN; UPDATE t SET x = 'new'; UPDATE m SET x = 'new'; COMMIT");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt(write));
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt(write));
  other.run("ROLLBACK; BEGIN; SELECT min(u.x) FROM u, m;" + write + "; COMMIT");
  STRCMP_EQUAL("new new", one.value("SELECT x FROM t").c_str());
  // A change of the first database alone is no obstacle.
  one.run("UPDATE t SET x = 'between'");
  other.run("BEGIN; SELECT max(u.x) FROM u, m");
  one.run("UPDATE t SET x = 'newer'");
  other.run(write + "; COMMIT");
  STRCMP_EQUAL("newer new", one.value("SELECT x FROM t").c_str());
}

// The numbers in the rows only grow. So a number that was read can never be larger than the committed one
// right after.
TEST(Deferred, B15_nothing_is_seen_that_is_not_committed_while_proposals_are_refused) {
  constexpr int kThreads = 6;
  {
    Sql sql(*node);
    sql.run("CREATE TABLE n(id INTEGER PRIMARY KEY, i, filler)");
    sql.run(
        "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < 40) "
        "INSERT INTO n SELECT i, 0, zeroblob(900) FROM k");
  }
  std::atomic<int> seen_too_early{0};
  std::atomic<int> wrong_codes{0};
  std::atomic<int> done{0};
  std::atomic<bool> stop{false};
  std::vector<std::thread> threads;
  for (int number = 0; number < kThreads; number++) {
    threads.emplace_back([&, number] {
      Sql sql(*node);
      Sql plain(*node);
      uint32_t random = static_cast<uint32_t>(number) + 1;
      while (!stop) {
        random = random * 1664525 + 1013904223;
        const std::string id = std::to_string(1 + (random >> 16) % 40);
        if (sql.attempt("BEGIN") != SQLITE_OK) continue;
        const std::string seen = sql.value("SELECT i FROM n WHERE id = " + id);
        const std::string now = plain.value("SELECT i FROM n WHERE id = " + id);
        if (std::stol(now) < std::stol(seen)) seen_too_early++;
        int code =
            sql.attempt("UPDATE n SET i = " + std::to_string(std::stol(seen) + 1) + " WHERE id = " + id);
        if (code == SQLITE_OK) code = sql.attempt("COMMIT");
        if (code == SQLITE_OK) done++;
        if (code != SQLITE_OK && (code & 0xff) != SQLITE_BUSY && code != codec::kNotCommitted) wrong_codes++;
        if (sqlite3_get_autocommit(sql.handle()) == 0) sql.run("ROLLBACK");
      }
    });
  }
  for (int i = 0; i < 100; i++) {
    std::this_thread::sleep_for(std::chrono::milliseconds(10));
    node->cluster().refuse_proposal(1 + i % 3);
  }
  stop = true;
  for (std::thread& thread : threads) thread.join();
  CHECK_EQUAL(0, seen_too_early.load());
  CHECK_EQUAL(0, wrong_codes.load());
  Sql sql(*node);
  CHECK_EQUAL(done.load(), std::stoi(sql.value("SELECT sum(i) FROM n")));
  STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
}
