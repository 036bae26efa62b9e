// Memory runs out at any allocation of the extension. The application gets an error code, and never an
// exception; after an error nothing is committed.

#include <future>

#include "tests/vfs/failing_new.h"
#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(OutOfMemory) {
  TemporaryDirectory directory;
  std::unique_ptr<TestNode> node;
  int rows = 0;

  void setup() override {
    require_own_new();
    node = std::make_unique<TestNode>(directory.path());
    Sql sql(*node);
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  }
  void teardown() override {
    fail_new_after(-1);
    node.reset();
  }

  bool is_memory_error(int code) {
    return code == SQLITE_NOMEM || code == SQLITE_IOERR_NOMEM;
  }

  // Repeats `text` with one more allocation granted each time, until none fails. `inserted`: rows that one
  // success adds.
  void exhaust(Sql & sql, const std::string& text, int inserted) {
    Sql other(*node);
    for (int granted = 0;; granted++) {
      if (granted > 3000) FAIL("it never succeeds");
      // Another connection commits, so that this one has to move its snapshot.
      other.run("INSERT INTO t(x) VALUES('other')");
      rows++;
      fail_new_after(granted);
      int code = sql.attempt(text);
      bool failed = new_has_failed();
      fail_new_after(-1);
      if (code == SQLITE_OK) {
        rows += inserted;
      } else {
        CHECK_TRUE(is_memory_error(code));
        if (sqlite3_get_autocommit(sql.handle()) == 0) sql.run("ROLLBACK");
      }
      std::string count = std::to_string(rows);
      STRCMP_EQUAL(count.c_str(), sql.value("SELECT count(*) FROM t").c_str());
      STRCMP_EQUAL(count.c_str(), other.value("SELECT count(*) FROM t").c_str());
      if (!failed) break;
    }
    STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
  }
};

TEST(OutOfMemory, V_A5_an_insert_fails_whole_or_succeeds) {
  Sql sql(*node);
  exhaust(sql, "INSERT INTO t(x) VALUES('mine')", 1);
}

TEST(OutOfMemory, V_A5_a_transaction_that_spills_fails_whole_or_succeeds) {
  Sql sql(*node);
  sql.run("PRAGMA cache_size = 2; PRAGMA cache_spill = 1");
  exhaust(sql,
          "BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(zeroblob(30000)); SAVEPOINT s;"
          "INSERT INTO t(x) VALUES(zeroblob(30000)); ROLLBACK TO s; INSERT INTO t(x) VALUES('c'); COMMIT",
          2);
}

TEST(OutOfMemory, P11_a_transaction_that_is_validated_at_commit_fails_whole_or_succeeds) {
  node->timings().short_think_time = Clock::duration::zero();  // it reads without the write lock
  Sql sql(*node);
  Sql other(*node);
  other.run("CREATE TABLE u(x); INSERT INTO u VALUES(0); CREATE TABLE log(x)");
  const std::string text = "UPDATE u SET x = x + 1; COMMIT";
  sql.run("BEGIN; SELECT count(*) FROM t; UPDATE u SET x = 0; COMMIT");  // this kind of transaction writes
  bool has_failed = true;
  for (int granted = 0, done = 0; has_failed; granted++) {
    sql.run("BEGIN");
    sql.value("SELECT count(*) FROM t");
    other.run("INSERT INTO log VALUES(zeroblob(20000))");
    fail_new_after(granted);
    const int code = sql.attempt(text);
    has_failed = new_has_failed();
    fail_new_after(-1);
    if (code == SQLITE_OK) done++;
    if (code != SQLITE_OK) CHECK_TRUE(is_memory_error(code));
    if (sqlite3_get_autocommit(sql.handle()) == 0) sql.run("ROLLBACK");
    CHECK_EQUAL(done, std::stoi(other.value("SELECT x FROM u")));
  }
  STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
}

TEST(OutOfMemory, a_commit_of_two_databases_fails_in_both_or_succeeds) {
  Sql sql(*node);
  sql.run("ATTACH 'file:" + directory.path() + "/two.db?vfs=dqlite' AS two; CREATE TABLE two.n(x)");
  exhaust(sql, "BEGIN; INSERT INTO main.t(x) VALUES(1); INSERT INTO two.n VALUES(1); COMMIT", 1);
  STRCMP_EQUAL("1", sql.value("SELECT count(*) FROM two.n").c_str());
}

TEST(OutOfMemory, a_transaction_that_holds_two_databases_and_changes_one_or_none_passes_both_on) {
  Sql sql(*node);
  sql.run("ATTACH 'file:" + directory.path() + "/two.db?vfs=dqlite' AS two; CREATE TABLE two.n(x)");
  exhaust(sql, "BEGIN IMMEDIATE; INSERT INTO t(x) VALUES('undone'); ROLLBACK", 0);
  exhaust(sql, "BEGIN IMMEDIATE; INSERT INTO t(x) VALUES('mine'); COMMIT", 1);
  exhaust(sql, "BEGIN IMMEDIATE; DELETE FROM two.n; INSERT INTO two.n VALUES(1); COMMIT", 0);
  STRCMP_EQUAL("1", sql.value("SELECT count(*) FROM two.n").c_str());
}

TEST(OutOfMemory, a_writer_that_waits_in_its_busy_handler_gets_an_error_and_no_exception) {
  Sql holder(*node);
  Sql waiter(*node);
  holder.run("BEGIN IMMEDIATE");
  const std::string text = "INSERT INTO t(x) VALUES(1)";
  bool has_failed = true;
  for (int granted = 0; has_failed; granted++) {
    Sql fresh(*node);  // allocates the same way in each round, so that no allocation is skipped
    fresh.busy_timeout(1);
    fail_new_after(granted);
    const int code = fresh.attempt(text);
    has_failed = new_has_failed();
    fail_new_after(-1);
    CHECK_TRUE(code == SQLITE_BUSY || is_memory_error(code));
  }
  holder.run("COMMIT");
  waiter.run(text);
}

TEST(OutOfMemory, B13_a_commit_in_parts_fails_whole_or_succeeds) {
  TemporaryDirectory here;
  const TransactionLimits limits{.memory_bytes = 8192, .fragment_bytes = 3000, .fragments_in_flight = 2};
  node = std::make_unique<TestNode>(here.path(), std::vector<LogEntry>(), limits);
  Sql sql(*node);
  sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); PRAGMA cache_size = 2; PRAGMA cache_spill = 1");
  exhaust(sql, "INSERT INTO t(x) VALUES(randomblob(20000))", 1);
  node->cluster().wait_idle();
  CHECK_EQUAL(node->storage().applier().applied_point().index,
              node->storage().applier().transaction_boundary().index);
}

TEST(OutOfMemory, what_depends_on_a_proposal_fails_whole_or_succeeds) {
  Sql sql(*node);
  Sql other(*node);
  BlockingWriteLock& write_lock = node->database().write_lock();
  const std::string text = "INSERT INTO t(x) SELECT count(*) FROM t";
  for (int granted = 0;; granted++) {
    node->cluster().pause();
    const size_t before = node->cluster().proposals();
    auto under_way =
        std::async(std::launch::async, [&] { return other.attempt("INSERT INTO t(x) VALUES(1)"); });
    node->cluster().wait_proposed(before + 1);
    while (!write_lock.is_holder(nullptr)) std::this_thread::yield();
    // Commits continue when this transaction is proposed, too, or after a while: if it fails, it may wait for
    // what it has read.
    auto resumed = std::async(std::launch::async, [&] {
      for (int i = 0; i < 2000 && node->cluster().proposals() == before + 1; i++) std::this_thread::yield();
      node->cluster().resume();
    });
    fail_new_after(granted);
    const int code = sql.attempt(text);
    const bool failed = new_has_failed();
    fail_new_after(-1);
    resumed.get();
    const int other_code = under_way.get();
    CHECK_EQUAL(SQLITE_OK, other_code);
    CHECK_TRUE(code == SQLITE_OK || is_memory_error(code));
    rows += code == SQLITE_OK ? 2 : 1;
    for (Sql* each : {&sql, &other}) {
      STRCMP_EQUAL(std::to_string(rows).c_str(), each->value("SELECT count(*) FROM t").c_str());
    }
    if (!failed) break;
  }
  STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
}

TEST(OutOfMemory, a_first_read_fails_or_succeeds) {
  const std::string select = "SELECT count(*) FROM t";
  for (int granted = 0;; granted++) {
    Sql sql(*node);
    fail_new_after(granted);
    int code = sql.attempt(select);
    bool failed = new_has_failed();
    fail_new_after(-1);
    CHECK_TRUE(code == SQLITE_OK || is_memory_error(code));
    STRCMP_EQUAL("0", sql.value("SELECT count(*) FROM t").c_str());
    if (!failed) break;
  }
}

TEST(OutOfMemory, the_file_can_be_sent_after_a_checkpoint_that_fails_anywhere) {
  Sql sql(*node);
  Database& database = node->database();
  for (int granted = 0;; granted++) {
    sql.run("INSERT INTO t(x) VALUES(1)");
    uint64_t index = node->cluster().durable_index();
    fail_new_after(granted);
    try {
      (void)database.checkpoint(index, Deadline::max());
    } catch (const std::bad_alloc&) {
      // The checkpointer catches it, too.
    }
    const bool failed = new_has_failed();
    fail_new_after(-1);

    ReadSnapshot reader;
    uint64_t term = 1;
    database.begin_file_read(reader, index, term);  // waits while a checkpoint counts as running
    database.remove_reader(reader);
    if (!failed) break;
  }
  STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
}

TEST(OutOfMemory, an_open_fails_or_succeeds) {
  std::string uri = "file:" + directory.path() + "/app.db?vfs=dqlite&timeout=1000&page_size=4096";
  for (int granted = 0;; granted++) {
    fail_new_after(granted);
    sqlite3* handle = nullptr;
    int code = sqlite3_open_v2(uri.c_str(), &handle,
                               SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_URI, nullptr);
    bool failed = new_has_failed();
    fail_new_after(-1);
    sqlite3_close(handle);
    CHECK_TRUE(code == SQLITE_OK || is_memory_error(code));
    if (!failed) break;
  }
  Sql sql(*node);
  sql.run("INSERT INTO t(x) VALUES(1)");
}
