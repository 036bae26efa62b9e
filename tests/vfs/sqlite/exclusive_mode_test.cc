// PRAGMA locking_mode=EXCLUSIVE. tests/process/processes/exclusive_mode_test.py has the cases with several processes and machines.
#include <functional>

#include "tests/vfs/fixture.h"
#include "vfs/sqlite/lock_claim.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(ExclusiveMode) {
  static constexpr const char* kExclusive = "PRAGMA locking_mode = EXCLUSIVE";
  static constexpr const char* kCount = "SELECT count(*) FROM t";
  static constexpr const char* kInsert = "INSERT INTO t(x) VALUES(1)";

  TemporaryDirectory directory;
  TestNode node{directory.path()};
  FakeLocks& locks = node.cluster().locks;
  Sql ordinary{node};
  const std::string lock_name = lock_name_for_database("app.db");

  void setup() override {
    TestProvider::instance().set_exit_stops_node(false);
    ordinary.run(kSchema);
  }
  void teardown() override {
    TestProvider::instance().set_exit_stops_node(true);
  }
  // Returns a connection without a busy timeout that has set the mode, and has no lock yet.
  std::unique_ptr<Sql> connect(const std::string& parameters = "") {
    auto sql = std::make_unique<Sql>(node, "app.db", parameters);
    sql->busy_timeout(0);
    sql->run(kCount);
    STRCMP_EQUAL("exclusive", sql->value(kExclusive).c_str());
    return sql;
  }
  std::unique_ptr<Sql> hold() {
    auto sql = connect();
    sql->run(kCount);
    LONGS_EQUAL(1, locks.count());
    return sql;
  }
  // The loss is inside a transaction, so it does not matter whether a renewal or the COMMIT notices it.
  void lose_lock(Sql & holder) {
    holder.run("BEGIN");
    holder.run(kInsert);
    locks.expire(lock_name);
    LONGS_EQUAL(codec::kNotCommitted, holder.attempt("COMMIT"));
    STRCMP_CONTAINS("has lost its exclusive lock of app.db", holder.message().c_str());
  }
  static void check_kept_out(Sql & sql, const char* statement) {
    LONGS_EQUAL_TEXT(SQLITE_BUSY, sql.attempt(statement) & 0xff, statement);
  }
  void check_rows(const char* expected) {
    STRCMP_EQUAL(expected, ordinary.value(kCount).c_str());
  }
};

// --- exclusion ---

TEST(ExclusiveMode, the_next_transaction_takes_the_lock_and_the_close_releases_it) {
  auto sql = connect();
  LONGS_EQUAL(0, locks.count());

  sql->run(kInsert);
  LONGS_EQUAL(1, locks.count());
  STRCMP_EQUAL("exclusive", sql->value("PRAGMA locking_mode").c_str());

  sql.reset();
  LONGS_EQUAL(0, locks.count());
}

TEST(ExclusiveMode, a_second_exclusive_connection_neither_reads_nor_writes) {
  auto holder = hold();
  const auto second = connect();
  for (const char* statement : {kCount, kInsert, "PRAGMA user_version", "BEGIN IMMEDIATE"}) {
    check_kept_out(*second, statement);
    STRCMP_CONTAINS("another connection on this machine uses app.db", second->message().c_str());
  }

  holder.reset();
  second->run(kInsert);
  check_rows("1");
}

TEST(ExclusiveMode, the_error_names_the_machine_of_the_holder_and_the_remedy) {
  locks.hold_on("10.0.0.2:9001", lock_name);
  const auto sql = connect();
  check_kept_out(*sql, kCount);
  STRCMP_CONTAINS("on 10.0.0.2:9001", sql->message().c_str());
  STRCMP_CONTAINS("--single", sql->message().c_str());
}

TEST(ExclusiveMode, ordinary_connections_and_other_databases_are_not_kept_out) {
  const auto holder = hold();
  ordinary.run(kInsert);
  STRCMP_EQUAL("1", holder->value(kCount).c_str());
  holder->run(kInsert);

  Sql other(node, "other.db");
  other.busy_timeout(0);
  other.run(kExclusive);
  other.run(kSchema);
  LONGS_EQUAL(2, locks.count());
}

TEST(ExclusiveMode, a_waiter_stays_in_the_busy_handler_and_then_sees_the_last_commit) {
  auto holder = hold();
  const auto waiter = connect();
  std::function<void(int)> on_busy = [&](int earlier_calls) {
    if (earlier_calls != 2) return;
    (void)holder->attempt(kInsert);
    holder.reset();
  };
  const auto handler = [](void* action, int earlier_calls) {
    (*static_cast<std::function<void(int)>*>(action))(earlier_calls);
    return 1;
  };
  sqlite3_busy_handler(waiter->handle(), handler, &on_busy);

  STRCMP_EQUAL("1", waiter->value(kCount).c_str());
  CHECK(holder == nullptr);
}

TEST(ExclusiveMode, an_interrupt_ends_the_wait) {
  const auto holder = hold();
  const auto waiter = connect();
  const auto handler = [](void* handle, int) {
    sqlite3_interrupt(static_cast<sqlite3*>(handle));
    return 1;
  };
  sqlite3_busy_handler(waiter->handle(), handler, waiter->handle());
  LONGS_EQUAL(SQLITE_INTERRUPT, waiter->attempt(kCount));
}

TEST(ExclusiveMode, an_attached_database_has_a_lock_of_its_own) {
  const auto holder = hold();
  Sql sql(node, "other.db");
  sql.busy_timeout(0);
  sql.run("ATTACH 'file:" + directory.path() + "/app.db?vfs=dqlite' AS app");
  STRCMP_EQUAL("exclusive", sql.value("PRAGMA app.locking_mode = EXCLUSIVE").c_str());
  STRCMP_EQUAL("normal", sql.value("PRAGMA main.locking_mode").c_str());
  check_kept_out(sql, "SELECT count(*) FROM app.t");
}

TEST(ExclusiveMode, a_transaction_that_has_begun_takes_the_lock_at_its_first_write) {
  const auto holder = hold();
  ordinary.busy_timeout(0);
  ordinary.run("BEGIN");
  ordinary.run(kCount);
  ordinary.run(kExclusive);
  check_kept_out(ordinary, kInsert);
}

// --- NORMAL ---

TEST(ExclusiveMode, normal_releases_the_lock) {
  const auto holder = hold();
  STRCMP_EQUAL("normal", holder->value("PRAGMA locking_mode = NORMAL").c_str());
  LONGS_EQUAL(0, locks.count());

  const auto next = hold();
  holder->run(kInsert);
}

TEST(ExclusiveMode, normal_inside_a_transaction_releases_the_lock_at_its_end) {
  const auto holder = hold();
  holder->run("BEGIN");
  holder->run(kInsert);
  holder->run("PRAGMA locking_mode = NORMAL");
  LONGS_EQUAL(1, locks.count());

  holder->run("COMMIT");
  LONGS_EQUAL(0, locks.count());
}

TEST(ExclusiveMode, an_unknown_mode_changes_nothing) {
  const auto holder = hold();
  STRCMP_EQUAL("exclusive", holder->value("PRAGMA locking_mode = shared").c_str());
  LONGS_EQUAL(1, locks.count());
}

// --- a lost lock ---

TEST(ExclusiveMode, a_lost_lock_is_taken_again_if_the_database_is_unchanged) {
  const auto holder = hold();
  holder->run(kInsert);
  lose_lock(*holder);
  check_rows("1");

  holder->run(kInsert);
  LONGS_EQUAL(1, locks.count());
  check_rows("2");
}

TEST(ExclusiveMode, a_former_holder_waits_for_its_successor) {
  const auto holder = hold();
  lose_lock(*holder);
  auto successor = hold();
  check_kept_out(*holder, kInsert);

  successor.reset();
  holder->run(kInsert);
}

TEST(ExclusiveMode, an_overtaken_connection_reads_but_never_writes_again) {
  const auto holder = hold();
  lose_lock(*holder);
  hold()->run(kInsert);

  for (const char* mode : {"EXCLUSIVE", "NORMAL", "EXCLUSIVE"}) {
    holder->run(std::string("PRAGMA locking_mode = ") + mode);
    LONGS_EQUAL(SQLITE_READONLY, holder->attempt(kInsert));
    STRCMP_CONTAINS("reopen the connection", holder->message().c_str());
    STRCMP_EQUAL("1", holder->value(kCount).c_str());
    LONGS_EQUAL(0, locks.count());
  }

  hold()->run(kInsert);
}

TEST(ExclusiveMode, a_change_that_the_holder_has_read_does_not_overtake_it) {
  const auto holder = hold();
  ordinary.run(kInsert);
  lose_lock(*holder);
  holder->run(kInsert);
  check_rows("2");
}

// --- connections without a lock ---

TEST(ExclusiveMode, without_a_free_name_the_connection_continues) {
  locks.refuse({Code::kRefused, std::string(codec::kTooManyLocks) + ": all names are in use"});
  const auto sql = connect();
  sql->run(kInsert);
  LONGS_EQUAL(0, locks.count());
  check_rows("1");
}

TEST(ExclusiveMode, an_outage_is_an_error_and_the_next_transaction_tries_again) {
  const auto sql = connect("&timeout=100ms");
  locks.refuse({Code::kNoQuorum, "no leader is known"});
  LONGS_EQUAL(codec::kReadUnconfirmed, sql->attempt(kCount));
  STRCMP_CONTAINS("cannot take the exclusive lock of app.db: no leader is known", sql->message().c_str());

  locks.refuse(Status::ok());
  sql->run(kCount);
  LONGS_EQUAL(1, locks.count());
}

TEST(ExclusiveMode, a_read_only_connection_takes_no_lock_and_says_so) {
  const auto holder = hold();
  Sql reader(node, "app.db", "&mode=ro");
  reader.busy_timeout(0);
  STRCMP_EQUAL("normal", reader.value(kExclusive).c_str());
  STRCMP_EQUAL("0", reader.value(kCount).c_str());
}
