#include "extension/server/gateway/statement_watch.h"

#include <atomic>
#include <optional>

#include "tests/extension/fixture.h"

using namespace dqlite;
using namespace dqlite::extension;
using namespace dqlite::extension::test;

TEST_GROUP(StatementWatch) {
  static constexpr const char* kEndlessInsert =
      "INSERT INTO t WITH n(i) AS (VALUES(1) UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";

  sqlite3* handle = nullptr;
  std::optional<StatementWatch> watch;
  std::atomic<bool> is_wanted{true};
  std::atomic<int> questions{0};

  void setup() override {
    load_extension();
    LONGS_EQUAL(SQLITE_OK, sqlite3_open(":memory:", &handle));
    watch.emplace(handle, [this] { return ++questions > 0 && is_wanted; });
    sqlite3_commit_hook(
        handle, [](void* self) { return static_cast<StatementWatch*>(self)->begin_commit() ? 0 : 1; },
        &*watch);

    // linger() returns when the watch has asked twice, and so has acted on the first answer.
    const auto linger = [](sqlite3_context* context, int, sqlite3_value**) {
      const auto& asked = *static_cast<std::atomic<int>*>(sqlite3_user_data(context));
      for (const int before = asked; asked < before + 2;) std::this_thread::yield();
    };
    sqlite3_create_function(handle, "linger", 0, SQLITE_UTF8, &questions, linger, nullptr, nullptr);
    LONGS_EQUAL(SQLITE_DONE, run("CREATE TABLE t(x)"));
  }
  void teardown() override {
    watch.reset();
    sqlite3_close(handle);
  }

  // Returns the result of the first step.
  int run(const char* sql) {
    sqlite3_stmt* statement = nullptr;
    LONGS_EQUAL(SQLITE_OK, sqlite3_prepare_v2(handle, sql, -1, &statement, nullptr));
    watch->begin_statement();
    const int rc = watch->step(statement);
    sqlite3_finalize(statement);
    return rc;
  }
  bool has_rows() {
    is_wanted = true;
    const int rc = run("SELECT 1 FROM t");
    CHECK(rc == SQLITE_ROW || rc == SQLITE_DONE);
    return rc == SQLITE_ROW;
  }
};

TEST(StatementWatch, a_wanted_statement_completes) {
  LONGS_EQUAL(SQLITE_DONE, run("INSERT INTO t VALUES(linger())"));
  CHECK(has_rows());
}

TEST(StatementWatch, an_unwanted_statement_ends_and_the_next_one_runs) {
  is_wanted = false;
  LONGS_EQUAL(SQLITE_INTERRUPT, run(kEndlessInsert));
  CHECK(watch->has_cancelled());
  CHECK_FALSE(has_rows());
}

// SQLite looks for an interrupt only in loops, and these statements have none after the function.
TEST(StatementWatch, a_statement_that_misses_its_interrupt_commits_nothing) {
  for (const char* sql : {"INSERT INTO t VALUES(linger())", "INSERT INTO t VALUES(linger()) RETURNING x"}) {
    is_wanted = false;
    LONGS_EQUAL_TEXT(SQLITE_INTERRUPT, run(sql), sql);
    CHECK_FALSE_TEXT(has_rows(), sql);
  }
}

TEST(StatementWatch, a_change_that_stays_in_its_transaction_is_not_reported_as_interrupted) {
  LONGS_EQUAL(SQLITE_DONE, run("BEGIN"));
  is_wanted = false;
  LONGS_EQUAL(SQLITE_DONE, run("INSERT INTO t VALUES(linger())"));

  is_wanted = true;
  LONGS_EQUAL(SQLITE_DONE, run("COMMIT"));
  CHECK(has_rows());
}
