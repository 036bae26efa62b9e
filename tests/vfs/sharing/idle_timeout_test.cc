// When a write transaction on a follower, or in a guest of one, counts as idle. `host` leads.

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// With short heartbeats, a few of them outlast the idle timeout of `follower`.
struct ShortHeartbeats : Cluster {
  ShortHeartbeats() {
    timings->heartbeat = std::chrono::milliseconds(100);
    idle = std::chrono::milliseconds(200);
  }
};

}  // namespace

TEST_GROUP(IdleTimeout) {
  ShortHeartbeats cluster;
  Machine host{cluster};
  Machine follower{cluster};
  Guest far_guest{follower};
  Session own{host};

  void setup() override {
    own.fill("counter", 1, 0);
    follower.replicator().wait_idle();
  }
  // Repeats `work` for longer than the follower's idle timeout, and checks that the lease is not released.
  void check_keeps_lease(const std::function<void()>& work) {
    const int releases = follower.route.count(Kind::kRelease);
    const int until = follower.route.count(Kind::kHeartbeat) + 8;
    eventually([&] {
      work();
      return follower.route.count(Kind::kHeartbeat) >= until ||
             follower.route.count(Kind::kRelease) != releases;
    });
    LONGS_EQUAL(releases, follower.route.count(Kind::kRelease));
  }
};

TEST(IdleTimeout, statements_on_cached_pages_are_activity) {
  for (Process* process : std::array<Process*, 2>{&follower, &far_guest}) {
    Session sql(*process);
    sql.run("BEGIN IMMEDIATE");
    check_keeps_lease([&] { sql.run(kRaise); });
    own.run(kRaise);  // when the transaction has become idle
    LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  }
}

TEST(IdleTimeout, steps_of_a_statement_that_reads_no_page_are_activity) {
  Session sql(follower);
  sqlite3_stmt* endless = nullptr;
  sqlite3_prepare_v2(sql.handle(),
                     "WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i FROM k) SELECT i FROM k", -1,
                     &endless, nullptr);
  sql.run("BEGIN IMMEDIATE");
  check_keeps_lease([&] { LONGS_EQUAL(SQLITE_ROW, sqlite3_step(endless)); });
  sqlite3_finalize(endless);
  sql.run("COMMIT");
}

TEST(IdleTimeout, a_connection_has_its_own_timeout_and_the_next_one_has_the_default) {
  for (Process* process : std::array<Process*, 2>{&follower, &far_guest}) {
    Session patient(*process, "&idle=1h");
    patient.run(std::string("BEGIN;") + kRaise);
    check_keeps_lease([] {});
    patient.run("COMMIT");
    Session sql(*process);
    sql.run(std::string("BEGIN;") + kRaise);
    own.run(kRaise);
    LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  }
}

TEST(IdleTimeout, a_pragma_changes_the_timeout_of_the_next_transaction) {
  for (Process* process : std::array<Process*, 2>{&follower, &far_guest}) {
    Session sql(*process);
    sql.run(std::string("PRAGMA dqlite_idle = '1h'; BEGIN;") + kRaise);
    check_keeps_lease([] {});
    sql.run("COMMIT");
    sql.run(std::string("PRAGMA dqlite_idle = '100ms'; BEGIN;") + kRaise);
    own.run(kRaise);
    LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  }
}

TEST(IdleTimeout, a_connection_without_a_mutex_outlasts_the_timeout_of_its_host) {
  constexpr int kFlags = SQLITE_OPEN_READWRITE | SQLITE_OPEN_URI | SQLITE_OPEN_NOMUTEX;
  for (Process* process : std::array<Process*, 2>{&follower, &far_guest}) {
    sqlite3* handle = nullptr;
    LONGS_EQUAL(SQLITE_OK, sqlite3_open_v2(process->uri("app.db").c_str(), &handle, kFlags, nullptr));
    const auto close = [](sqlite3* opened) { sqlite3_close(opened); };
    const std::unique_ptr<sqlite3, decltype(close)> owner(handle, close);
    const auto run = [&](const char* sql) {
      LONGS_EQUAL(SQLITE_OK, sqlite3_exec(handle, sql, nullptr, nullptr, nullptr));
    };
    sqlite3_busy_timeout(handle, kLongMs);

    run("BEGIN IMMEDIATE");
    check_keeps_lease([] {});
    run("COMMIT");

    // Its changes are activity.
    run("PRAGMA dqlite_idle = '200ms'; BEGIN IMMEDIATE");
    check_keeps_lease([&] { run(kRaise); });
    run("COMMIT");
  }
}

TEST(IdleTimeout, a_connection_can_have_a_shorter_timeout_than_its_host) {
  cluster.idle = Clock::duration::max();
  follower.restart();
  for (Process* process : std::array<Process*, 2>{&follower, &far_guest}) {
    Session sql(*process, "&idle=1ms");
    sql.run(std::string("BEGIN;") + kRaise);
    own.run(kRaise);
    LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  }
}

TEST(IdleTimeout, B14_a_transaction_fails_if_a_database_that_it_only_locked_has_changed) {
  Session other(host, "", "second.db");
  other.fill("s", 1, 0);
  follower.replicator().wait_idle();
  const std::string raise_second = "UPDATE s SET v = v + 1";

  for (Process* process : std::array<Process*, 2>{&follower, &far_guest}) {
    Session sql(*process);
    sql.attach("second");
    for (const bool reads_main : {true, false}) {
      sql.run("BEGIN IMMEDIATE;" + (reads_main ? raise_second : kRaise));
      reads_main ? own.run(kRaise) : other.run(raise_second);  // when the transaction has become idle
      LONGS_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
    }
  }
  LONGS_EQUAL(3, own.number(kCounter));
  LONGS_EQUAL(3, other.number("SELECT v FROM s"));
}

TEST(IdleTimeout, B14_a_transaction_that_lost_its_locks_commits_if_no_database_has_changed) {
  Session(host, "", "second.db").fill("s", 1, 0);
  follower.replicator().wait_idle();
  Session sql(follower);
  sql.attach("second");

  sql.run("BEGIN IMMEDIATE; UPDATE s SET v = 2");
  own.run("BEGIN IMMEDIATE; ROLLBACK");
  sql.run("COMMIT");
  LONGS_EQUAL(2, sql.number("SELECT v FROM s"));
}

TEST(IdleTimeout, a_guest_of_the_leader_has_no_timeout) {
  Guest guest(host);
  Session sql(guest, "&idle=1ms");
  sql.run(std::string("BEGIN;") + kRaise);
  eventually(
      [&] { return guest.route.count(Kind::kHeartbeat) >= 3 || guest.route.count(Kind::kRelease) != 0; });
  LONGS_EQUAL(0, guest.route.count(Kind::kRelease));
}
