// Without a majority, SQLite can read the schema and dqlite's own tables. Nothing stale follows from these snapshots.
#include "tests/vfs/sharing/read_lease_fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(UnconfirmedSnapshot, ReadLeaseFixture){
    // An application retries, and asks for the status in between.
    static void check_refused(Sql & sql, const std::string& statement){
        for (int attempt = 0; attempt < 3; attempt++){const int code = sql.attempt(statement);
LONGS_EQUAL_TEXT(codec::kReadUnconfirmed, code, (statement + ": " + sql.error()).c_str());
if (attempt != 0) sql.run(kStatus);
}
}

static int back_up(Sql& source) {
  Sql copy(":memory:");
  sqlite3_backup* backup = sqlite3_backup_init(copy.handle(), "main", source.handle(), "main");
  const int code = sqlite3_backup_step(backup, -1);
  sqlite3_backup_finish(backup);
  return code;
}
}
;

TEST(UnconfirmedSnapshot, own_tables_and_settings_work_on_new_and_old_connections) {
  add_many_tables();
  Guest guest(follower);
  Session old(follower);
  old.run("SELECT * FROM t");
  cut_off(follower);

  Session fresh(follower);
  Session in_guest(guest);
  Session empty(follower, "", "empty.db");
  for (Session* sql : {&old, &fresh, &in_guest, &empty}) {
    // SQLite would ignore a refusal of the statistics.
    const uint64_t refusals = error_counts()[codec::kReadUnconfirmed];
    add_own_table(*sql);
    sql->run(kStatus);
    sql->run("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = 100");
    LONGS_EQUAL(refusals, error_counts()[codec::kReadUnconfirmed]);
    if (sql != &empty) check_refused(*sql, "SELECT tbl,idx,stat FROM 'main'.sqlite_stat1");
    check_refused(*sql, "SELECT * FROM t");
    check_refused(*sql, "PRAGMA user_version");
    check_refused(*sql, "SELECT * FROM sqlite_schema");
  }
}

TEST(UnconfirmedSnapshot, own_tables_work_on_a_connection_that_has_an_older_schema_than_its_node) {
  Session reader(follower);
  add_own_table(reader);
  reader.run(kStatus);
  write("CREATE TABLE u(x)");
  cut_off(follower);

  reader.run(kStatus);
  check_refused(reader, "SELECT * FROM missing");
}

TEST(UnconfirmedSnapshot, a_stale_schema_causes_no_missing_table_or_column) {
  add_many_tables();
  write("CREATE TABLE o(x)", "other.db");
  Session old(follower);
  Session attached(follower);
  old.run("SELECT * FROM t");
  attached.attach("other");
  cut_off(follower);
  write("CREATE TABLE u(x); ALTER TABLE t ADD y");
  write("CREATE TABLE p(x)", "other.db");

  Session fresh(follower);
  for (Session* sql : {&old, &fresh, &attached}) {
    add_own_table(*sql);
    check_refused(*sql, "SELECT * FROM u");
    check_refused(*sql, "SELECT y FROM t");
    check_refused(*sql, "INSERT INTO u VALUES(1)");
    check_refused(*sql, "SELECT * FROM other.p");
    LONGS_EQUAL(codec::kReadUnconfirmed, sql->attempt("BEGIN; SELECT * FROM u"));
    sql->attempt("ROLLBACK");
  }

  LONGS_EQUAL(codec::kReadUnconfirmed, old.attempt("ATTACH '" + follower.uri("other.db") + "' AS other"));

  reconnect_follower();
  for (Session* sql : {&old, &fresh}) sql->attach("other");
  for (Session* sql : {&old, &fresh, &attached}) sql->run("SELECT * FROM u, other.p; SELECT y FROM t");
  LONGS_EQUAL(SQLITE_ERROR, old.attempt("SELECT * FROM missing"));
}

TEST(UnconfirmedSnapshot, a_database_that_is_still_empty_here_has_no_missing_table) {
  cut_off(follower);
  write("CREATE TABLE e(x); INSERT INTO e VALUES(7)", "empty.db");
  Session reader(follower, "", "empty.db");
  Session creator(follower, "", "new.db");
  for (Session* sql : {&reader, &creator}) {
    add_own_table(*sql);
    check_refused(*sql, "SELECT x FROM e");
  }

  reconnect_follower();
  LONGS_EQUAL(7, reader.number("SELECT x FROM e"));
  creator.run("CREATE TABLE e(x)");
  creator.check_integrity();
}

TEST(UnconfirmedSnapshot, data_beside_an_own_table_are_not_stale) {
  Session reader(follower);
  add_own_table(reader);
  reader.run("SELECT * FROM t");
  cut_off(follower);
  write("UPDATE t SET x = 2");

  check_refused(reader, std::string("SELECT x, (") + kStatus + ") FROM t");
  check_refused(reader, std::string("SELECT user_version, (") + kStatus + ") FROM pragma_user_version");
  for (const char* others : {"t", "sqlite_schema", "main.\"sqlite_master\"", "pragma_user_version"})
    check_refused(reader,
                  std::string("SELECT count(*) FROM (SELECT 1), ") + others + " WHERE (" + kStatus + ") = 0");
  for (const char* next : {"; SELECT x FROM t", "; PRAGMA user_version", "; SELECT * FROM missing"}) {
    LONGS_EQUAL(codec::kReadUnconfirmed, reader.attempt(std::string("BEGIN; ") + kStatus + next));
    reader.attempt("ROLLBACK");
  }

  sqlite3_stmt* cursor = nullptr;
  sqlite3_prepare_v2(reader.handle(), kStatus, -1, &cursor, nullptr);
  const int first_step = sqlite3_step(cursor);
  const int while_cut_off = reader.attempt("SELECT x FROM t");
  reconnect_follower();
  const int afterwards = reader.attempt("SELECT x FROM t");
  sqlite3_finalize(cursor);

  LONGS_EQUAL(SQLITE_ROW, first_step);
  LONGS_EQUAL(codec::kReadUnconfirmed, while_cut_off);
  LONGS_EQUAL(codec::kSnapshotLost, afterwards);
  LONGS_EQUAL(2, reader.number("SELECT x FROM t"));
}

TEST(UnconfirmedSnapshot, a_blob_is_not_stale) {
  write("UPDATE t SET x = 'old'");
  Session reader(follower);
  reader.run("SELECT * FROM t");
  cut_off(follower);

  sqlite3_blob* blob = nullptr;
  LONGS_EQUAL(SQLITE_IOERR, sqlite3_blob_open(reader.handle(), "main", "t", "x", 1, 0, &blob) & 0xff);
}

TEST(UnconfirmedSnapshot, a_backup_copies_nothing_stale) {
  write("PRAGMA user_version = 1", "one_page.db");
  cut_off(follower);

  for (const char* name : {"app.db", "one_page.db", "empty.db"}) {
    Session source(follower, "", name);
    add_own_table(source);
    LONGS_EQUAL(codec::kReadUnconfirmed, back_up(source));
    source.run(kStatus);
    LONGS_EQUAL(codec::kReadUnconfirmed, back_up(source));
    check_refused(source, "SELECT * FROM missing");
  }
}
