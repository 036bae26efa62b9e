#include "vfs/sqlite/sqlite_handle.h"

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(SqliteHandle) {
  Sql sql{":memory:"};
  sqlite3* raw = sql.handle();
  std::vector<sqlite3_stmt*> statements;

  void setup() override {
    sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(1); ATTACH ':memory:' AS b; CREATE TABLE b.u(x)");
  }
  void teardown() override {
    for (sqlite3_stmt* statement : statements) sqlite3_finalize(statement);
  }
  // Returns the statement at its first row.
  sqlite3_stmt* start(const char* text) {
    CHECK_EQUAL(SQLITE_OK, sqlite3_prepare_v2(raw, text, -1, &statements.emplace_back(), nullptr));
    CHECK_EQUAL(SQLITE_ROW, sqlite3_step(statements.back()));
    return statements.back();
  }
};

TEST(SqliteHandle, the_first_word_skips_blanks_and_comments) {
  STRCMP_EQUAL("SELECT", first_word(" ;-- a\n/* b */ select*from t").c_str());
  STRCMP_EQUAL("VACUUM", first_word("\xEF\xBB\xBFvacuum").c_str());
  STRCMP_EQUAL("END", first_word("/*/ begin */ end").c_str());
  STRCMP_EQUAL("", first_word("/* open").c_str());
  STRCMP_EQUAL("", first_word(nullptr).c_str());
}

TEST(SqliteHandle, the_writing_statement_is_known_only_if_there_is_exactly_one) {
  SqliteHandle handle(file_of(raw, "main"));
  CHECK(handle.get() == nullptr);
  handle.set_handle(&raw);
  start("SELECT x FROM t");
  CHECK(handle.writing_statement() == nullptr);
  CHECK_FALSE(runs_statement(raw, {"INSERT", "PRAGMA"}));
  sqlite3_stmt* insert = start("insert INTO t VALUES(2) RETURNING x");
  CHECK(handle.writing_statement() == insert);
  CHECK_TRUE(runs_statement(raw, {"PRAGMA", "INSERT"}));
  start("INSERT INTO t VALUES(3) RETURNING x");
  CHECK(handle.writing_statement() == nullptr);
}

TEST(SqliteHandle, V_B3_a_transaction_is_open_for_a_database_only_after_it_was_used) {
  SqliteHandle handle(file_of(raw, can_list_databases() ? "b" : "main"));
  handle.set_handle(&raw);
  sql.run("BEGIN");
  CHECK_TRUE(handle.has_explicit_transaction());
  CHECK_FALSE(handle.transaction_is_open());
  sql.run("SELECT x FROM t");
  CHECK_EQUAL(!can_list_databases(), handle.transaction_is_open());
  sql.run("SELECT x FROM u");
  CHECK_TRUE(handle.transaction_is_open());
}

TEST(SqliteHandle, the_busy_handler_is_the_one_that_sqlite_has_at_the_time) {
  SqliteHandle handle(nullptr);
  CHECK_FALSE(handle.call_busy_handler());
  int retries = 1;
  void* slots[2] = {nullptr, &retries};
  handle.set_busy_handler(slots);
  CHECK_FALSE(handle.call_busy_handler());
  slots[0] = reinterpret_cast<void*>(+[](void* left) { return (*static_cast<int*>(left))--; });
  CHECK_TRUE(handle.call_busy_handler());
  CHECK_FALSE(handle.call_busy_handler());
}

TEST(SqliteHandle, A11_a_failed_commit_is_never_busy_and_an_ordinary_wait_replaces_its_message) {
  SqliteHandle handle(nullptr);
  handle.set_handle(&raw);
  CHECK_EQUAL(codec::kLeadershipLost, handle.fail_commit({Code::kUnknown, "a"}));
  CHECK_EQUAL(SQLITE_IOERR_READ, handle.fail_commit({Code::kBusy, "b"}));
  STRCMP_EQUAL("b", sql.message().c_str());
  CHECK_EQUAL(SQLITE_BUSY, handle.busy("app.db"));
  STRCMP_EQUAL("another transaction is writing to app.db", sql.message().c_str());
}
