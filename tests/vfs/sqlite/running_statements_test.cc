// The search for the running statements among all that a connection has prepared.

#include <vector>

#include "tests/vfs/fixture.h"
#include "vfs/sqlite/sqlite_handle.h"

using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(RunningStatements) {
  TemporaryDirectory directory;
  TestNode node{directory.path()};
  Sql sql{node};
  std::vector<sqlite3_stmt*> statements;

  void teardown() override {
    for (sqlite3_stmt* each : statements) sqlite3_finalize(each);
  }
  sqlite3_stmt* prepare(const char* text) {
    LONGS_EQUAL(SQLITE_OK, sqlite3_prepare_v2(sql.handle(), text, -1, &statements.emplace_back(), nullptr));
    return statements.back();
  }
};

TEST(RunningStatements, a_statement_is_found_at_every_position) {
  for (int i = 0; i < 20; i++) prepare("SELECT 1");
  sqlite3_finalize(statements[7]);
  statements.erase(statements.begin() + 7);
  POINTERS_EQUAL(nullptr, next_running(sql.handle()));

  for (sqlite3_stmt* each : statements) {
    LONGS_EQUAL(SQLITE_ROW, sqlite3_step(each));
    POINTERS_EQUAL(each, next_running(sql.handle()));
    POINTERS_EQUAL(nullptr, next_running(sql.handle(), each));
    sqlite3_reset(each);
  }
}

TEST(RunningStatements, a_writer_is_named_only_if_no_other_writer_runs) {
  sql.run("CREATE TABLE t(x)");
  sqlite3_stmt* writer = prepare("INSERT INTO t VALUES(1) RETURNING x");
  sqlite3_stmt* other_writer = prepare("INSERT INTO t VALUES(2) RETURNING x");
  sqlite3_stmt* reader = prepare("SELECT 1");
  sqlite3_step(reader);
  POINTERS_EQUAL(nullptr, running_statements(sql.handle()).only_writer);

  sqlite3_step(writer);
  POINTERS_EQUAL(reader, running_statements(sql.handle()).first);
  POINTERS_EQUAL(writer, running_statements(sql.handle()).only_writer);

  sqlite3_step(other_writer);
  POINTERS_EQUAL(nullptr, running_statements(sql.handle()).only_writer);
}
