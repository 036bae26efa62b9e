#include "extension/server/gateway/sql_text.h"

#include <CppUTest/TestHarness.h>

#include <string>

using namespace dqlite::extension;

TEST_GROUP(SqlText){};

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

// Reading the trigger again for each semicolon would take an hour.
TEST(SqlText, a_long_trigger_is_read_once) {
  std::string trigger = "CREATE TRIGGER a INSERT ON t BEGIN ";
  for (int i = 0; i < 200000; i++) trigger += "SELECT CASE x WHEN 1 THEN 2 END;";
  trigger += "END;";
  CHECK_EQUAL(trigger.size(), first_statement(trigger + "SELECT 1;").size());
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
