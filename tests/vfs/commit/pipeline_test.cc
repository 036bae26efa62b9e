// Transactions that depend on uncommitted ones: who sees them, and what happens to them if the cluster decides
// otherwise.

#include <future>

#include "tests/vfs/paused_node.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

struct PipelineFixture : PausedNode {
  void setup() override {
    PausedNode::setup();
    Sql sql(*node);
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t VALUES(1, 'committed')");
  }
};

TEST_GROUP_BASE(Pipeline, PipelineFixture){};

TEST(Pipeline, many_commits_are_under_way_at_once_and_each_depends_on_the_one_before) {
  node->cluster().pause();
  std::vector<std::unique_ptr<Sql>> writers;
  std::vector<std::future<int>> codes;
  for (int i = 0; i < 6; i++) {
    writers.push_back(std::make_unique<Sql>(*node));
    codes.push_back(propose(*writers.back(), "INSERT INTO t(x) SELECT 'row ' || count(*) FROM t"));
  }
  Sql reader(*node);
  STRCMP_EQUAL("1", reader.value("SELECT count(*) FROM t").c_str());
  node->cluster().commit_one();
  LONGS_EQUAL(SQLITE_OK, codes[0].get());
  STRCMP_EQUAL("1|committed\n2|row 1\n", reader.rows("SELECT * FROM t").c_str());
  CHECK_TRUE(is_waiting(codes[1]));
  node->cluster().resume();
  for (size_t i = 1; i < codes.size(); i++) LONGS_EQUAL(SQLITE_OK, codes[i].get());
  STRCMP_EQUAL("row 6", reader.value("SELECT x FROM t ORDER BY id DESC").c_str());
  for (auto& writer : writers) STRCMP_EQUAL("7", writer->value("SELECT count(*) FROM t").c_str());
}

TEST(Pipeline, A1_what_was_overwritten_takes_all_that_depended_on_it_and_nobody_keeps_a_trace) {
  node->cluster().pause();
  std::vector<std::unique_ptr<Sql>> writers;
  std::vector<std::future<int>> codes;
  for (int i = 0; i < 4; i++) {
    writers.push_back(std::make_unique<Sql>(*node));
    codes.push_back(propose(*writers.back(), "INSERT INTO t(x) VALUES('lost')"));
  }
  overwrite();
  for (std::future<int>& code : codes) LONGS_EQUAL(codec::kNotCommitted, code.get());
  // Frame numbers come again with other pages [B11].
  writers[3]->run("INSERT INTO t(x) VALUES('kept')");
  for (auto& writer : writers) {
    STRCMP_EQUAL("1|committed\n2|kept\n", writer->rows("SELECT * FROM t").c_str());
    STRCMP_EQUAL("ok", writer->value("PRAGMA integrity_check").c_str());
  }
}

TEST(Pipeline, the_next_leader_may_have_them_and_then_each_is_told_so) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  std::future<int> first = propose(one, "INSERT INTO t(x) VALUES('a')");
  std::future<int> second = propose(other, "INSERT INTO t(x) VALUES('b')");
  node->cluster().lose_leadership(true);
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(SQLITE_OK, second.get());
  STRCMP_EQUAL("a,b", one.value("SELECT group_concat(x) FROM t WHERE id > 1").c_str());
  node->cluster().gain_leadership();
  one.run("INSERT INTO t(x) VALUES('c')");
  STRCMP_EQUAL("a,b,c", other.value("SELECT group_concat(x) FROM t WHERE id > 1").c_str());
}

TEST(Pipeline, A1_iii_a_transaction_on_a_lost_tip_can_only_end) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  std::future<int> lost = propose(one, "INSERT INTO t(x) VALUES('lost')");
  other.run("PRAGMA cache_size = 0; BEGIN IMMEDIATE");
  STRCMP_EQUAL("2", other.value("SELECT count(*) FROM t").c_str());
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  one.run("INSERT INTO t(x) VALUES('new')");  // takes the place of the row that `other` has read
  const int code = other.attempt("INSERT INTO t(x) VALUES('on it'); COMMIT");
  CHECK_EQUAL(codec::kNotCommitted, code);
  if (sqlite3_get_autocommit(other.handle()) == 0) other.run("ROLLBACK");
  STRCMP_EQUAL("committed,new", other.value("SELECT group_concat(x) FROM t").c_str());
  other.run("INSERT INTO t(x) VALUES('again')");
}

TEST(Pipeline, B15_V_A4_a_rollback_waits_until_what_was_read_is_true) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  std::future<int> first = propose(one, "INSERT INTO t(x) VALUES('soon')");
  other.run("BEGIN IMMEDIATE");
  STRCMP_EQUAL("2", other.value("SELECT count(*) FROM t").c_str());
  auto rollback = std::async(std::launch::async, [&] { return other.attempt("ROLLBACK"); });
  CHECK_TRUE(is_waiting(rollback));
  // The write lock is released meanwhile.
  Sql third(*node);
  std::future<int> next = propose(third, "INSERT INTO t(x) VALUES('later')");
  node->cluster().commit_one();
  LONGS_EQUAL(SQLITE_OK, rollback.get());
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(SQLITE_OK, next.get());
}

TEST(Pipeline, B15_V_A4_a_constraint_that_fails_on_a_row_under_way_fails_when_the_row_is_committed) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  std::future<int> first = propose(one, "INSERT INTO t VALUES(7, 'mine')");
  auto refused =
      std::async(std::launch::async, [&] { return other.attempt("INSERT INTO t VALUES(7, 'yours')"); });
  CHECK_TRUE(is_waiting(refused));
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(SQLITE_CONSTRAINT_PRIMARYKEY, refused.get());
}

TEST(Pipeline, A7_a_commit_without_changes_waits_for_what_it_read_and_for_the_leadership) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  std::future<int> first = propose(one, "INSERT INTO t(x) VALUES('soon')");
  other.run("BEGIN IMMEDIATE; SELECT count(*) FROM t");
  auto query = std::async(std::launch::async, [&] { return other.attempt("COMMIT"); });
  CHECK_TRUE(is_waiting(query));
  const size_t confirmations = node->cluster().confirmations();
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(SQLITE_OK, query.get());
  CHECK(node->cluster().confirmations() > confirmations);
  // COMMIT fails if what it has read is never committed.
  node->cluster().pause();
  first = propose(one, "INSERT INTO t(x) VALUES('lost')");
  other.run("BEGIN IMMEDIATE; SELECT count(*) FROM t");
  query = std::async(std::launch::async, [&] { return other.attempt("COMMIT"); });
  CHECK_TRUE(is_waiting(query));
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, first.get());
  LONGS_EQUAL(codec::kNotCommitted, query.get());
}

TEST(Pipeline, A7_a_commit_without_changes_fails_if_what_it_read_was_refused_though_this_node_leads_on) {
  node->cluster().pause();
  node->cluster().refuse_proposal(2);
  Sql one(*node);
  Sql two(*node);
  Sql reader(*node);
  std::future<int> first = propose(one, "INSERT INTO t(x) VALUES('a')");
  std::future<int> refused = propose(two, "INSERT INTO t(x) VALUES('b')");
  reader.run("BEGIN IMMEDIATE");
  STRCMP_EQUAL("3", reader.value("SELECT count(*) FROM t").c_str());
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(codec::kNotCommitted, refused.get());
  CHECK_EQUAL(codec::kNotCommitted, reader.attempt("COMMIT"));
  STRCMP_EQUAL("2", reader.value("SELECT count(*) FROM t").c_str());
}

TEST(Pipeline, A10_a_select_after_an_insert_that_gave_up_sees_committed_rows_only) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  other.busy_timeout(0);
  std::future<int> first = propose(one, "INSERT INTO t(x) VALUES('soon')");
  while (!node->database().write_lock().is_holder(nullptr)) std::this_thread::yield();
  // The write lock is free, and is reserved for this connection: only its snapshot was too old.
  CHECK_EQUAL(SQLITE_BUSY, other.attempt("INSERT INTO t(x) VALUES('refused')"));
  STRCMP_EQUAL("1", other.value("SELECT count(*) FROM t").c_str());
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
}

TEST(Pipeline, B14_a_transaction_over_two_databases_leaves_both_tips_together) {
  Sql one(*node);
  const std::string attach = "ATTACH 'file:" + directory.path() + "/other.db?vfs=dqlite' AS other;";
  one.run(attach + "CREATE TABLE other.u(x)");
  node->cluster().pause();
  std::future<int> both =
      propose(one, "BEGIN; INSERT INTO t(x) VALUES('a'); INSERT INTO u VALUES('a'); COMMIT");
  Sql two(*node, "other.db");
  std::future<int> on_it = propose(two, "INSERT INTO u SELECT count(*) FROM u");
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, both.get());
  LONGS_EQUAL(codec::kNotCommitted, on_it.get());
  STRCMP_EQUAL("0", two.value("SELECT count(*) FROM u").c_str());
  STRCMP_EQUAL("1", one.value("SELECT count(*) FROM t").c_str());
}

TEST(Pipeline, a_refused_proposal_takes_only_what_depends_on_it) {
  Sql sqls[] = {Sql(*node), Sql(*node), Sql(*node)};
  node->cluster().pause();
  node->cluster().refuse_proposal(2);
  std::future<int> first = propose(sqls[0], "INSERT INTO t(x) VALUES('a')");
  std::future<int> refused = propose(sqls[1], "INSERT INTO t(x) VALUES('b')");
  std::future<int> on_it = propose(sqls[2], "INSERT INTO t(x) VALUES('c')");
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(codec::kNotCommitted, refused.get());
  LONGS_EQUAL(codec::kNotCommitted, on_it.get());
  sqls[2].run("INSERT INTO t(x) VALUES('c')");
  STRCMP_EQUAL("a,c", sqls[1].value("SELECT group_concat(x) FROM t WHERE id > 1").c_str());
}

TEST(Pipeline, a_create_that_was_not_confirmed_in_time_may_be_tried_again) {
  Sql sql(*node, "new.db", "&timeout=50ms");
  node->cluster().pause();
  CHECK_EQUAL(codec::kNotCommitted, sql.attempt("CREATE TABLE n(x)"));
  CHECK_EQUAL(codec::kNotCommitted, sql.attempt("CREATE TABLE n(x)"));
  node->cluster().resume();
  node->cluster().wait_idle();
  Sql long_waiter(*node, "new.db");
  long_waiter.run("CREATE TABLE n(x); INSERT INTO n VALUES(1)");
  STRCMP_EQUAL("1", long_waiter.value("SELECT count(*) FROM n").c_str());
  // The log has both entries that create the database.
  TemporaryDirectory elsewhere;
  TestNode follower(elsewhere.path(), node->cluster().log());
  Sql copy(follower, "new.db");
  STRCMP_EQUAL("1", copy.value("SELECT count(*) FROM n").c_str());
}

TEST(Pipeline, B11_a_schema_that_was_discarded_is_forgotten_though_the_next_has_its_number) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  std::future<int> lost = propose(one, "CREATE TABLE a(x); INSERT INTO a VALUES('a')");
  auto query =
      std::async(std::launch::async, [&] { return other.attempt("BEGIN IMMEDIATE; SELECT * FROM a"); });
  is_waiting(query);
  overwrite();
  lost.get();
  query.get();
  if (sqlite3_get_autocommit(other.handle()) == 0) other.run("ROLLBACK");
  one.run("CREATE TABLE b(y)");
  one.run("INSERT INTO b VALUES('of b')");
  CHECK_EQUAL(SQLITE_ERROR, other.attempt("SELECT * FROM a"));
  STRCMP_EQUAL("of b", other.value("SELECT y FROM b").c_str());
}

TEST(Pipeline, B11_who_only_read_what_was_discarded_sees_what_came_in_its_place) {
  node->cluster().pause();
  Sql one(*node);
  Sql other(*node);
  std::future<int> lost = propose(one, "INSERT INTO t(x) VALUES('lost')");
  other.run("BEGIN IMMEDIATE");
  STRCMP_EQUAL("lost", other.value("SELECT x FROM t WHERE id = 2").c_str());
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  LONGS_EQUAL(SQLITE_NOMEM, other.attempt("ROLLBACK"));
  one.run("INSERT INTO t(x) VALUES('kept')");  // has as many frames, so they get the same numbers
  STRCMP_EQUAL("kept", other.value("SELECT x FROM t WHERE id = 2").c_str());
}

TEST(Pipeline, what_a_transaction_only_read_of_another_database_is_committed_before_it) {
  Sql one(*node);
  const std::string attach = "ATTACH 'file:" + directory.path() + "/other.db?vfs=dqlite' AS other;";
  Sql both(*node);
  both.run(attach + "CREATE TABLE other.u(x)");
  Sql two(*node, "other.db");
  Sql three(*node, "other.db");
  node->cluster().pause();
  std::future<int> first = propose(two, "INSERT INTO u VALUES('committed')");
  node->cluster().refuse_proposal(1);
  std::future<int> refused = propose(three, "INSERT INTO u VALUES('refused')");
  both.run("BEGIN IMMEDIATE");
  STRCMP_EQUAL("2", both.value("SELECT count(*) FROM u").c_str());
  auto code = std::async(std::launch::async, [&] {
    return both.attempt("INSERT INTO t(x) SELECT group_concat(x) FROM u; COMMIT");
  });
  is_waiting(code);
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(codec::kNotCommitted, refused.get());
  const int found = code.get();
  CHECK_EQUAL(codec::kNotCommitted, found);
  STRCMP_EQUAL("1", one.value("SELECT count(*) FROM t").c_str());
}

TEST(Pipeline, V_A2_a_doomed_transaction_reads_no_mixture_of_two_states) {
  Sql one(*node);
  one.run("CREATE TABLE big(id INTEGER PRIMARY KEY, x, y)");
  one.run(
      "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 50) "
      "INSERT INTO big SELECT i, 'old', zeroblob(3000) FROM n");
  node->checkpoint();
  Sql other(*node);
  Sql third(*node);
  other.run("PRAGMA cache_size = 0");
  node->cluster().pause();
  std::future<int> lost = propose(one, "INSERT INTO t(x) VALUES('lost'), (zeroblob(20000))");
  other.run("BEGIN IMMEDIATE");
  STRCMP_EQUAL("old", other.value("SELECT x FROM big WHERE id = 1").c_str());
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  third.run("UPDATE big SET x = 'new' WHERE id = 40");
  node->checkpoint();
  const std::string found = other.value("SELECT x FROM big WHERE id = 40");
  STRCMP_EQUAL("old", found.c_str());
  LONGS_EQUAL(SQLITE_NOMEM, other.attempt("ROLLBACK"));
}

TEST(Pipeline, B1_a_deferred_transaction_waits_long_enough_for_a_majority_far_away) {
  Sql one(*node);
  Sql other(*node);
  node->cluster().pause();
  std::future<int> first = propose(one, "INSERT INTO t(x) VALUES('soon')");
  const std::string is_deferred =
      "BEGIN; SELECT count(*) FROM t; INSERT INTO t(x) SELECT count(*) FROM t; COMMIT";
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, other.attempt(is_deferred));
  other.run("ROLLBACK");
  auto again = std::async(std::launch::async, [&] { return other.attempt(is_deferred); });
  for (int i = 0; i < 10; i++) CHECK_TRUE(is_waiting(again));
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, first.get());
  LONGS_EQUAL(SQLITE_OK, again.get());
  STRCMP_EQUAL("2", one.value("SELECT x FROM t ORDER BY id DESC").c_str());
}

TEST(Pipeline, a_database_that_is_held_and_not_changed_holds_nobody_up) {
  const std::string attach = "ATTACH 'file:" + directory.path() + "/other.db?vfs=dqlite' AS other;";
  Sql sqls[] = {Sql(*node), Sql(*node), Sql(*node)};
  for (Sql& sql : sqls) sql.run(attach);
  sqls[0].run("CREATE TABLE other.u(x)");
  node->cluster().pause();
  std::vector<std::future<int>> codes;
  for (Sql& sql : sqls) {
    codes.push_back(propose(sql, "BEGIN IMMEDIATE; INSERT INTO t(x) SELECT count(*) FROM t; COMMIT"));
  }
  node->cluster().resume();
  for (std::future<int>& code : codes) LONGS_EQUAL(SQLITE_OK, code.get());
  STRCMP_EQUAL("committed,1,2,3", sqls[0].value("SELECT group_concat(x) FROM t").c_str());
}
