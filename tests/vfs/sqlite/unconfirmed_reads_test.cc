// A transaction that ends without COMMIT fails if it has read from a transaction that is not committed.
#include <future>

#include "tests/vfs/paused_node.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

struct UnconfirmedReadsFixture : PausedNode {
  const std::string insert = "INSERT INTO t VALUES(7, 'order')";
  std::unique_ptr<Sql> first;
  std::unique_ptr<Sql> second;
  sqlite3_stmt* select = nullptr;

  void setup() override {
    PausedNode::setup();
    first = std::make_unique<Sql>(*node);
    second = std::make_unique<Sql>(*node);
    first->run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); CREATE TABLE u(x); INSERT INTO u VALUES(1), (2)");
  }
  void teardown() override {
    sqlite3_finalize(select);
    first.reset();
    second.reset();
    PausedNode::teardown();
  }

  // Runs `text` on `second`, on top of an INSERT that is lost as soon as `text` has called note_read(). Returns its code.
  int run_on_lost_row(const std::string& text) {
    std::promise<void> has_read;
    const auto note = [](sqlite3_context* context, int, sqlite3_value**) {
      static_cast<std::promise<void>*>(sqlite3_user_data(context))->set_value();
    };
    const std::string name = "note_read" + std::to_string(++runs);  // a running SELECT prevents a replacement
    sqlite3_create_function(second->handle(), name.c_str(), -1, SQLITE_UTF8, &has_read, note, nullptr,
                            nullptr);
    std::string named = text;
    named.replace(named.find("note_read"), std::string("note_read").size(), name);

    node->cluster().pause();
    std::future<int> lost = propose(*first, insert);
    std::future<int> code = std::async(std::launch::async, [&] { return second->attempt(named); });
    has_read.get_future().wait();
    overwrite();
    LONGS_EQUAL(codec::kNotCommitted, lost.get());
    return code.get();
  }
  void check_unconfirmed(int code) const {
    LONGS_EQUAL(SQLITE_NOMEM, code);
    STRCMP_CONTAINS("from an earlier transaction that failed", second->message().c_str());
    CHECK(sqlite3_get_autocommit(second->handle()) != 0);
  }
  void open_select() {
    LONGS_EQUAL(SQLITE_OK, sqlite3_prepare_v2(second->handle(), "SELECT x FROM u", -1, &select, nullptr));
    LONGS_EQUAL(SQLITE_ROW, sqlite3_step(select));
  }

  int runs = 0;
};

// The subquery reads the row before note_read() lets it be discarded.
constexpr const char* kDuplicate = " INTO t VALUES(7, note_read((SELECT x FROM t WHERE id = 7)))";

TEST_GROUP_BASE(UnconfirmedReads, UnconfirmedReadsFixture){};

TEST(UnconfirmedReads, B15_a_constraint_error_from_a_lost_row_becomes_another_error) {
  for (const char* verb : {"INSERT", "INSERT OR ROLLBACK", "BEGIN IMMEDIATE; INSERT OR ROLLBACK"}) {
    check_unconfirmed(run_on_lost_row(std::string(verb) + kDuplicate));
    STRCMP_EQUAL("0", second->value("SELECT count(*) FROM t").c_str());
  }

  second->run(insert);
  LONGS_EQUAL(SQLITE_CONSTRAINT_PRIMARYKEY, second->attempt(insert));
  STRCMP_EQUAL("ok", second->value("PRAGMA integrity_check").c_str());
}

TEST(UnconfirmedReads, B15_a_rollback_after_a_lost_row_fails_and_ends_the_transaction) {
  check_unconfirmed(run_on_lost_row("BEGIN IMMEDIATE; SELECT note_read(x) FROM t; ROLLBACK"));
  check_unconfirmed(run_on_lost_row("BEGIN IMMEDIATE; DELETE FROM u; SELECT note_read(x) FROM t; ROLLBACK"));
  STRCMP_EQUAL("2", second->value("SELECT count(*) FROM u").c_str());
  second->run("BEGIN IMMEDIATE; SELECT * FROM t; ROLLBACK");
}

TEST(UnconfirmedReads, B15_a_constraint_error_beside_an_open_select_becomes_another_error) {
  open_select();
  check_unconfirmed(run_on_lost_row(std::string("INSERT") + kDuplicate));
}

TEST(UnconfirmedReads, B15_a_constraint_error_fails_differently_if_the_row_is_not_committed_in_time) {
  second = std::make_unique<Sql>(*node, "app.db", "&timeout=50ms");
  second->busy_timeout(60000);
  node->cluster().pause();
  std::future<int> late = propose(*first, insert);
  const int code = second->attempt(insert);
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, late.get());
  check_unconfirmed(code);
}

TEST(UnconfirmedReads, a_write_that_finds_another_schema_is_run_again) {
  second = std::make_unique<Sql>(*node, "app.db", "&timeout=1000");
  second->busy_timeout(60000);
  second->run("SELECT * FROM t");
  first->run("CREATE TABLE v(x)");
  // SQLite calls the hook after the first attempt has ended without a confirmation.
  sqlite3_rollback_hook(
      second->handle(), [](void* paused) { static_cast<TestNode*>(paused)->cluster().resume(); }, &*node);

  node->cluster().pause();
  std::future<int> late = propose(*first, insert);
  LONGS_EQUAL(SQLITE_OK, second->attempt("INSERT INTO t VALUES(8, 'other')"));
  LONGS_EQUAL(SQLITE_OK, late.get());
}

TEST(UnconfirmedReads, a_commit_keeps_its_own_error) {
  LONGS_EQUAL(codec::kNotCommitted, run_on_lost_row(std::string("INSERT OR IGNORE") + kDuplicate));
  LONGS_EQUAL(codec::kNotCommitted, run_on_lost_row("BEGIN IMMEDIATE; SELECT note_read(x) FROM t; COMMIT"));

  open_select();
  LONGS_EQUAL(codec::kNotCommitted, run_on_lost_row("BEGIN IMMEDIATE; SELECT note_read(x) FROM t; COMMIT"));
}

TEST(UnconfirmedReads, a_commit_keeps_its_own_error_if_another_database_has_the_lost_row) {
  second = std::make_unique<Sql>(*node, "other.db");
  second->run("CREATE TABLE v(x); ATTACH 'file:" + directory.path() + "/app.db?vfs=dqlite' AS app");
  LONGS_EQUAL(codec::kNotCommitted,
              run_on_lost_row("BEGIN IMMEDIATE; INSERT INTO v SELECT note_read(x) FROM t; COMMIT"));
}
