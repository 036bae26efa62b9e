// Leaves that SQLite reads in place (vfs/sqlite/wal_view.cc), in a host and in a guest.

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(Fetch, HostAndGuest) {
  Session writer{host};

  // Puts the pages of t into the cache of the process, which takes a page at its second miss.
  void fill_cache(const Process& process) {
    host.checkpoint();
    for (int i = 0; i < 2; i++) Session(process).run(kSumOfAll);
  }
  // Runs `test` with a new connection of the host, and with one of the guest, when all rows have v = 1.
  void in_both(const std::function<void(Session&, const Process&)>& test) {
    for (const Process* process : std::initializer_list<const Process*>{&host, &guest}) {
      writer.run("UPDATE t SET v = 1");
      fill_cache(*process);
      Session sql(*process);
      test(sql, *process);
    }
  }
  // Returns the number of pages that SQLite copies into its own cache for `text`.
  static int copies(Session & sql, const std::string& text) {
    int count = 0;
    int highest = 0;
    sqlite3_db_status(sql.handle(), SQLITE_DBSTATUS_CACHE_MISS, &count, &highest, 1);
    sql.run(text);
    sqlite3_db_status(sql.handle(), SQLITE_DBSTATUS_CACHE_MISS, &count, &highest, 1);
    return count;
  }
};

TEST(Fetch, a_leaf_is_copied_at_its_second_use_since_the_last_commit) {
  in_both([&](Session& sql, const Process&) {
    sql.run(kCounter);
    LONGS_EQUAL(1, copies(sql, kSumOfAll));  // the root
    LONGS_EQUAL(20, copies(sql, kSumOfAll));
    LONGS_EQUAL(0, copies(sql, kSumOfAll));
    writer.run(kRaise);
    LONGS_EQUAL(2, copies(sql, kSumOfAll));  // page 1 and the root
    sql.run("PRAGMA mmap_size = 0");
    writer.run(kRaise);
    LONGS_EQUAL(22, copies(sql, kSumOfAll));
  });
}

TEST(Fetch, a_snapshot_gets_no_page_of_a_later_checkpoint) {
  in_both([&](Session& sql, const Process& process) {
    sql.run("BEGIN; SELECT v FROM counter");
    writer.run(kRaiseAll);
    fill_cache(process);
    LONGS_EQUAL(20, sql.number(kSumOfAll));
    sql.run("COMMIT");
    LONGS_EQUAL(40, sql.number(kSumOfAll));
  });
}

TEST(Fetch, a_page_stays_while_a_statement_uses_it_and_the_cache_takes_a_newer_one) {
  in_both([&](Session& sql, const Process& process) {
    sqlite3_stmt* statement = nullptr;
    sqlite3_prepare_v2(sql.handle(),
                       "SELECT b.v FROM t a CROSS JOIN counter CROSS JOIN t b WHERE a.id = 7 AND "
                       "b.id >= a.id AND a.v = b.v",
                       -1, &statement, nullptr);
    int sum = 0;
    while (sqlite3_step(statement) == SQLITE_ROW) {
      sum += sqlite3_column_int(statement, 0);
      writer.run(kRaiseAll);
      fill_cache(process);
    }
    LONGS_EQUAL(SQLITE_OK, sqlite3_finalize(statement));
    LONGS_EQUAL(14, sum);
  });
}

TEST(Fetch, a_fetched_page_counts_as_read_when_the_transaction_writes) {
  in_both([&](Session& sql, const Process& process) {
    // Each statement text is new, so that no transaction gets the lock before it reads.
    const std::string name = &process == &host ? "host" : "guest";
    sql.run("BEGIN; SELECT v AS first_" + name + " FROM t WHERE id = 3");
    writer.run("UPDATE t SET v = 5 WHERE id = 4");
    sql.run("UPDATE t SET v = v + 1 WHERE id = 3; COMMIT");
    sql.run("BEGIN; SELECT v AS second_" + name + " FROM t WHERE id = 9");
    writer.run("UPDATE t SET v = 5 WHERE id = 9");
    LONGS_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt(kRaise));
    sql.run("ROLLBACK");
    LONGS_EQUAL(29, sql.number(kSumOfAll));
  });
}
