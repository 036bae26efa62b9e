#include "extension/server/gateway/sql_text.h"

#include <CppUTest/TestHarness.h>

#include <cstring>

#include "vfs/os/sqlite_api.h"

using namespace dqlite::extension;

namespace {

// Does what sqlite3_complete does, as far as these tests need it: a trigger ends with END.
int complete(const char* sql) {
  const size_t size = std::strlen(sql);
  return std::strstr(sql, "TRIGGER") == nullptr || (size > 4 && std::strcmp(sql + size - 4, "END;") == 0) ? 1
                                                                                                          : 0;
}

}  // namespace

TEST_GROUP(SqlText) {
  const sqlite3_api_routines* const before = sqlite3_api;
  sqlite3_api_routines api{};

  void setup() override {
    api.complete = complete;
    dqlite::vfs::set_sqlite_api(&api);
  }
  void teardown() override {
    dqlite::vfs::set_sqlite_api(before);
  }
};

TEST(SqlText, what_only_reads_is_known_by_its_words) {
  for (const char* sql : {"SELECT 1", " -- why\n select 'insert'", "VALUES(1)", "EXPLAIN DELETE FROM t",
                          "WITH c AS (SELECT 1) SELECT * FROM c"}) {
    CHECK_FALSE_TEXT(may_write(sql), sql);
  }
  for (const char* sql : {"SELECT dqlite_remove(3)", "INSERT INTO t VALUES(1)", "PRAGMA user_version = 1",
                          "DROP TABLE t", "", "with c AS (SELECT 1) delete FROM t WHERE x IN c"}) {
    CHECK_TEXT(may_write(sql), sql);
  }
}

TEST(SqlText, one_statement_or_several) {
  for (const char* sql :
       {"", ";", "SELECT 1", "SELECT 1; -- and no more", "SELECT ';SELECT 2', \"a;b\", [c;d], `e;f`",
        "SELECT 1 /* ; SELECT 2; */", "SELECT 'it''s; one'",
        "CREATE TRIGGER a INSERT ON t BEGIN DELETE FROM u; DELETE FROM v; END;", "SELECT ';",
        "SELECT /* ;"}) {
    CHECK_FALSE_TEXT(has_several_statements(sql), sql);
  }
  for (const char* sql : {"SELECT 1; SELECT 2", "SELECT ';'; SELECT 2", "SELECT 1 -- '\n; SELECT 2",
                          "CREATE TRIGGER a INSERT ON t BEGIN DELETE FROM u; END; SELECT 1"}) {
    CHECK_TEXT(has_several_statements(sql), sql);
  }
}

TEST(SqlText, a_sqlite_that_cannot_tell_where_a_trigger_ends) {
  api.complete = nullptr;
  CHECK(has_several_statements("SELECT 1; SELECT 2"));
  CHECK_FALSE(has_several_statements("SELECT 1;"));
}

TEST(SqlText, what_may_leave_a_transaction_open) {
  for (const char* sql :
       {"BEGIN", "savepoint a", "BEGIN; INSERT INTO t VALUES(1); COMMIT", "SELECT 1; SAVEPOINT a"}) {
    CHECK_TEXT(may_leave_transaction(sql), sql);
  }
  for (const char* sql : {"INSERT INTO t VALUES('begin')", "SELECT 1; SELECT 2",
                          "CREATE TRIGGER a INSERT ON t BEGIN DELETE FROM u; END;"}) {
    CHECK_FALSE_TEXT(may_leave_transaction(sql), sql);
  }
}
