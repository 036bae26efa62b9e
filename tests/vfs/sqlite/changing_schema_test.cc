// When a write that finds another schema keeps the write lock while SQLite prepares it again, and that it keeps it no longer.
#include <array>
#include <string>

#include "tests/vfs/sharing/confirming_leases.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(ChangingSchema, ConfirmingLeases) {
  static constexpr const char* kMigration = "BEGIN IMMEDIATE; CREATE TABLE m(x); DROP TABLE m; COMMIT";
  static constexpr int kAttemptsWithoutLock = 2;

  // As an authorizer, it changes the schema whenever SQLite has read the schema for an INSERT, unless the lock is taken.
  struct Migrator {
    Session sql;
    int migrations = 0;

    static int migrate(void* context, int action, const char*, const char*, const char*, const char*) {
      if (action != SQLITE_INSERT) return SQLITE_OK;

      Migrator& self = *static_cast<Migrator*>(context);
      self.sql.busy_timeout(self.migrations < kAttemptsWithoutLock ? kLongMs : 20);
      if (self.sql.start(kMigration).get() == SQLITE_OK) self.migrations++;
      return SQLITE_OK;
    }
  };

  // Imitates SQLITE_OMIT_DEPRECATED.
  struct WithoutDeprecatedRoutines {
    const sqlite3_api_routines* const real = sqlite3_api;
    sqlite3_api_routines changed = *real;

    WithoutDeprecatedRoutines() {
      changed.expired = nullptr;
      set_sqlite_api(&changed);
    }
    ~WithoutDeprecatedRoutines() { set_sqlite_api(real); }
  };

  Session own{host};

  // A reservation that is left behind outlasts the busy timeout.
  void setup() override {
    cluster.timings->deferred_reservation = 10 * kLongTime;
  }
  // Lets `sql` load the schema, and then changes the schema.
  void outdate(Session & sql, const std::string& migration) {
    await_applied();
    sql.run(kCounter);
    own.run(migration);
  }
  void check_lock_is_free(const Place& place) {
    for (Process* process : std::array<Process*, 2>{&place.process, &host})
      LONGS_EQUAL_TEXT(SQLITE_OK, Session(*process).attempt("BEGIN IMMEDIATE; ROLLBACK"), place.name);
  }
  void write_beside_migrations() {
    for (const Place& place : places) {
      Migrator migrator{Session(host)};
      Session sql(place.process);
      sqlite3_set_authorizer(sql.handle(), Migrator::migrate, &migrator);

      LONGS_EQUAL_TEXT(SQLITE_OK, sql.attempt("INSERT INTO t(v) VALUES(1)"), place.name);
      LONGS_EQUAL_TEXT(kAttemptsWithoutLock, migrator.migrations, place.name);
      check_lock_is_free(place);
    }
  }
};

TEST(ChangingSchema, a_write_succeeds_beside_a_connection_that_migrates_whenever_it_gets_the_lock) {
  write_beside_migrations();
  host.read_lease().confirms_until = Deadline();
  write_beside_migrations();

  await_applied();
  LONGS_EQUAL(28, own.number(kSumOfAll));
}

TEST(ChangingSchema, a_write_succeeds_if_sqlite_does_not_say_that_it_has_expired) {
  const WithoutDeprecatedRoutines sqlite;
  write_beside_migrations();
}

TEST(ChangingSchema,
     repeated_failures_of_a_statement_keep_no_lock_if_sqlite_does_not_say_that_it_has_expired) {
  const WithoutDeprecatedRoutines sqlite;
  own.run("CREATE TABLE u(x NOT NULL)");
  await_applied();
  for (const Place& place : places) {
    Session sql(place.process);
    for (int run = 0; run < 3; run++) {
      LONGS_EQUAL_TEXT(SQLITE_CONSTRAINT_NOTNULL, sql.attempt("INSERT INTO u VALUES(NULL)"), place.name);
      check_lock_is_free(place);
    }
  }
}

// For the VFS, the last attempt of such a statement looks like a second one that has found another schema.
TEST(ChangingSchema, a_statement_that_expires_itself_commits_and_keeps_no_lock) {
  own.run("CREATE TABLE unused(x); ANALYZE");
  for (const Place& place : places) {
    own.run("DELETE FROM sqlite_stat1");
    Session sql(place.process);
    for (const char* text :
         {"ANALYZE unused", "ANALYZE unused", "PRAGMA optimize", "PRAGMA optimize", "ANALYZE"}) {
      outdate(sql, kMigration);
      sql.run(text);
      check_lock_is_free(place);
    }

    await_applied();
    LONGS_EQUAL_TEXT(1, own.number("SELECT count(*) FROM sqlite_stat1 WHERE tbl = 't'"), place.name);
  }
}

TEST(ChangingSchema, statements_that_need_no_write_after_one_change_each_keep_no_lock) {
  for (const Place& place : places) {
    Session sql(place.process);
    for (const char* text : {"CREATE TABLE IF NOT EXISTS u(x)", "CREATE TABLE IF NOT EXISTS w(x)"}) {
      outdate(sql, text);
      sql.run(text);
      check_lock_is_free(place);
    }
    own.run("DROP TABLE u; DROP TABLE w");
  }
}
