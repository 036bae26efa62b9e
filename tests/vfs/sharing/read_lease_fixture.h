// A leader and a follower whose read leases only the test changes. At first the leader has a valid lease, and the follower
// has none. Used on the test's thread.
#pragma once

#include "tests/vfs/sharing/machines.h"

namespace dqlite::vfs::test {

struct ReadLeaseFixture : Utest {
  static constexpr const char* kStatus = "SELECT count(*) FROM dqlite_own";

  ReadLeaseFixture() {
    leader.read_lease().leads = true;
    give_lease(leader);
    write("CREATE TABLE t(x); INSERT INTO t VALUES(1)");
  }

  static void give_lease(Machine& machine) { machine.read_lease().valid_until = boot_time() + kLongTime; }

  static void cut_off(Machine& machine) {
    machine.fall_behind();
    machine.read_lease().valid_until = boot_time();
    machine.replicator().barriers_time_out = true;
  }

  // Gives the database a schema and statistics that fill many pages.
  void add_many_tables() {
    std::string script = "BEGIN;";
    for (int i = 0; i < 60; i++) {
      const std::string table = "table_of_an_application_" + std::to_string(i);
      script += "CREATE TABLE " + table +
                "(id INTEGER PRIMARY KEY, name TEXT UNIQUE, created_at TEXT, changed_at TEXT);";
      script += "INSERT INTO " + table + "(name) VALUES('row');";
    }
    write(script + "ANALYZE; COMMIT");
  }

  void reconnect_follower() {
    follower.follow();
    follower.replicator().barriers_time_out = false;
  }

  void write(const std::string& sql, const std::string& name = "app.db") {
    Session(leader, "", name).run(sql);
    follower.replicator().wait_idle();
  }

  static size_t barriers_of(Machine& machine, Sql& sql, const std::string& statement) {
    const size_t before = machine.replicator().barriers();
    sql.run(statement);
    return machine.replicator().barriers() - before;
  }

  // Adds the table of kStatus. Like dqlite_status it is an eponymous virtual table, and takes a snapshot of the main database.
  static void add_own_table(Sql& sql) {
    static const sqlite3_module module = [] {
      sqlite3_module made{};
      made.xConnect = [](sqlite3* handle, void*, int, const char* const*, sqlite3_vtab** table, char**) {
        *table = new sqlite3_vtab{};
        return sqlite3_declare_vtab(handle, "CREATE TABLE x(name)");
      };
      made.xDisconnect = [](sqlite3_vtab* table) { return delete table, SQLITE_OK; };
      made.xBestIndex = [](sqlite3_vtab*, sqlite3_index_info*) { return SQLITE_OK; };
      made.xOpen = [](sqlite3_vtab*, sqlite3_vtab_cursor** cursor) {
        *cursor = new sqlite3_vtab_cursor{};
        return SQLITE_OK;
      };
      made.xClose = [](sqlite3_vtab_cursor* cursor) { return delete cursor, SQLITE_OK; };
      made.xFilter = [](sqlite3_vtab_cursor*, int, const char*, int, sqlite3_value**) { return SQLITE_OK; };
      made.xEof = [](sqlite3_vtab_cursor*) { return 1; };
      return made;
    }();
    LONGS_EQUAL(SQLITE_OK, sqlite3_create_module(sql.handle(), "dqlite_own", &module, nullptr));
  }

  Cluster cluster{/*with_read_leases=*/true};
  Machine leader{cluster};
  Machine follower{cluster};
};

}  // namespace dqlite::vfs::test
