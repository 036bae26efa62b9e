#include "extension/programs/common/sqlite_client.h"

#include <CppUTest/TestHarness.h>

namespace dqlite::launcher {

TEST_GROUP(SystemSqlite) {
  SqliteClient client;

  void setup() override {
    CHECK(client.connect(":memory:").is_ok());
  }
};

TEST(SystemSqlite, a_value_keeps_its_bytes_and_an_empty_one_is_not_null) {
  const std::string name("a\0\xff", 3);
  std::string returned;
  CHECK(client.run("SELECT ?", {name}, [&](const SqlRow& row) { returned = row.text(0); }).is_ok());
  CHECK(name == returned);
  LONGS_EQUAL(1, *client.number("SELECT typeof(?) = 'blob'", {std::string()}));
}

TEST(SystemSqlite, a_text_of_a_utf16_database_arrives_as_utf8) {
  CHECK(client.run_script("PRAGMA encoding = 'UTF-16'; CREATE TABLE t(x); INSERT INTO t VALUES('\xc3\xa4')")
            .is_ok());
  std::string returned;
  CHECK(client.run("SELECT x FROM t", {}, [&](const SqlRow& row) { returned = row.text(0); }).is_ok());
  STRCMP_EQUAL("\xc3\xa4", returned.c_str());
}

TEST(SystemSqlite, a_prepared_statement_works_again_after_a_failure) {
  constexpr const char* kInsert = "INSERT INTO t VALUES(?)";
  CHECK(client.run_script("CREATE TABLE t(x UNIQUE)").is_ok());
  CHECK(client.run(kInsert, {int64_t{1}}).is_ok());

  STRCMP_CONTAINS("UNIQUE", client.run(kInsert, {int64_t{1}}).message().c_str());
  LONGS_EQUAL(SQLITE_CONSTRAINT_UNIQUE, client.last_code());
  CHECK(client.run(kInsert, {int64_t{2}}).is_ok());
}

TEST(SystemSqlite, the_progress_handler_survives_a_move_and_can_cancel) {
  client.set_progress_handler([](int64_t done, int64_t total) { return done < total; });
  SqliteClient moved = std::move(client);
  CHECK(moved.run_script("SELECT dqlite_progress(1, 2)").is_ok());
  CHECK(!moved.run_script("SELECT dqlite_progress(2, 2)").is_ok());

  moved.set_progress_handler({});
  CHECK(moved.run_script("SELECT dqlite_progress(2, 2)").is_ok());
}

TEST(SystemSqlite, a_failed_open_has_a_code) {
  SqliteClient other;
  CHECK(!other.connect("/dev/null/app.db").is_ok());
  CHECK(!other.is_connected());
  LONGS_EQUAL(SQLITE_CANTOPEN, other.last_code() & 0xff);
}

}  // namespace dqlite::launcher
