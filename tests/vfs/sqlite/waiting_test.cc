// Connections wait for the write lock, in different places, and all of them get it.

#include <cstdarg>
#include <functional>
#include <future>
#include <latch>

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// A busy handler that sleeps by itself, and not in xSleep.
int sleep_ten(void* calls, int) {
  ++*static_cast<int*>(calls);
  std::this_thread::sleep_for(std::chrono::milliseconds(10));
  return 1;
}

// An application with a lock that each thread holds during its SQLite calls. A busy handler releases it: only then
// can the thread that has the write lock continue.
struct Application {
  std::function<void()> others;  // what other threads do when the handler is called for the `at_call`th time
  int at_call = 1;
  std::chrono::milliseconds pause{0};
  int calls = 0;

  static int handle_busy(void* self, int) {
    Application& application = *static_cast<Application*>(self);
    if (++application.calls == application.at_call) application.others();
    std::this_thread::sleep_for(application.pause);
    return application.calls < 10000 ? 1 : 0;
  }
  void serve(Sql& sql) { sqlite3_busy_handler(sql.handle(), handle_busy, this); }
};

std::vector<std::string> log_lines;

void keep_log_line(int, const char* format, ...) {
  va_list arguments;
  va_start(arguments, format);
  char line[1000];
  sqlite3_vsnprintf(sizeof line, line, format, arguments);
  va_end(arguments);
  log_lines.emplace_back(line);
}

// Runs SQL on another thread, since the write lock notices a deadlock within one thread.
void run_elsewhere(Sql& sql, const std::string& text) {
  std::async(std::launch::async, [&] { sql.run(text); }).get();
}

}  // namespace

TEST_GROUP(Waiting) {
  TemporaryDirectory directory;
  std::unique_ptr<TestNode> node;
  std::atomic<bool> stop{false};
  std::vector<std::thread> background;
  std::atomic<int> failures{0};

  void setup() override {
    node = std::make_unique<TestNode>(directory.path());
    node->timings().short_think_time =
        std::chrono::seconds(1);  // a busy machine must not count as a slow application
    Sql sql(*node);
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  }
  void teardown() override {
    stop_writers();
    node.reset();
  }
  void start_writers(int count) {
    for (int i = 0; i < count; i++) {
      background.emplace_back([this] {
        Sql sql(*node);
        while (!stop) {
          if (sql.attempt("INSERT INTO t(x) VALUES('background')") != SQLITE_OK) failures++;
        }
      });
    }
  }
  void stop_writers() {
    stop = true;
    for (std::thread& thread : background) thread.join();
    background.clear();
  }
  void wait_for_waiters(size_t count) {
    while (node->database().write_lock().queue_size().owners < count) std::this_thread::yield();
  }
  void wait_for_sleeper() {
    while (node->database().write_lock().queue_size().waiting == 0) std::this_thread::yield();
  }
  // Shows the node that transactions which begin with `reads` nearly always write.
  void show_that_it_writes(const std::string& reads) {
    Sql sql(*node);
    for (int i = 0; i < 50; i++) sql.run(reads + "; INSERT INTO t(x) VALUES(1); COMMIT");
  }
  // Shows the node that one in ten of them writes, as the last one does.
  void show_that_it_mostly_reads(const std::string& reads) {
    Sql sql(*node);
    for (int i = 1; i <= 30; i++)
      sql.run(reads + (i % 10 == 0 ? "; INSERT INTO t(x) VALUES(1); COMMIT" : "; COMMIT"));
  }
  // Runs `reads` while another connection writes. True if it waits for that one for longer than `optional_wait`.
  bool waits_long(Sql & sql, const std::string& reads,
                  const std::string& others_write = "INSERT INTO t(x) VALUES(1)") {
    Sql holder(*node);
    run_elsewhere(holder, "BEGIN IMMEDIATE; " + others_write);
    Application application;
    application.others = [&] { run_elsewhere(holder, "COMMIT"); };
    application.at_call = 2;
    application.pause = std::chrono::ceil<std::chrono::milliseconds>(kLockTimings.optional_wait);
    application.serve(sql);

    sql.run(reads);
    sql.busy_timeout(5000);
    if (application.calls >= application.at_call) return true;

    application.others();
    return false;
  }
  // Shows the node that threads can run while another one waits inside a call, so no interpreter holds a
  // lock.
  void show_that_threads_run() {
    Sql holder(*node), writer(*node), reader(*node);
    holder.run("BEGIN IMMEDIATE");
    auto write = std::async(std::launch::async, [&] { return writer.attempt("INSERT INTO t(x) VALUES(1)"); });
    while (!node->access().app_threads().are_concurrent()) reader.value("SELECT count(*) FROM t");
    holder.run("COMMIT");
    LONGS_EQUAL(SQLITE_OK, write.get());
  }
};

TEST(Waiting, V_B1_a_busy_timeout_of_zero_returns_while_the_lock_is_held) {
  Sql holder(*node);
  Sql other(*node);  // on the same thread, so a wait for `holder` would never end
  other.busy_timeout(0);
  holder.run("BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(1)");
  for (int i = 0; i < 3; i++) {
    CHECK_EQUAL(SQLITE_BUSY, other.attempt("INSERT INTO t(x) VALUES(2)"));
    CHECK_EQUAL(SQLITE_BUSY, other.attempt("BEGIN IMMEDIATE"));
  }
  holder.run("COMMIT");
  other.run("INSERT INTO t(x) VALUES(2)");
  STRCMP_EQUAL("2", other.value("SELECT count(*) FROM t").c_str());
}

TEST(Waiting, V_B1_two_connections_in_one_thread_do_not_deadlock) {
  Sql holder(*node);
  Sql other(*node);
  other.busy_timeout(60);
  holder.run("BEGIN IMMEDIATE");
  CHECK_EQUAL(SQLITE_BUSY, other.attempt("INSERT INTO t(x) VALUES(2)"));
  holder.run("INSERT INTO t(x) VALUES(1); COMMIT");
  other.run("INSERT INTO t(x) VALUES(2)");
}

TEST(Waiting, V_B1_a_waiter_gets_the_lock_when_the_holder_ends) {
  Sql holder(*node);
  Sql other(*node);
  for (const char* end : {"COMMIT", "ROLLBACK"}) {
    holder.run("BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(1)");
    std::future<int> code =
        std::async(std::launch::async, [&] { return other.attempt("INSERT INTO t(x) VALUES(2)"); });
    wait_for_waiters(1);
    holder.run(end);
    LONGS_EQUAL(SQLITE_OK, code.get());
  }
}

TEST(Waiting, V_B1_a_refused_writer_waits_in_its_busy_handler_alone) {
  Sql holder(*node);
  Sql sql(*node);
  run_elsewhere(holder, "BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(1)");
  Application application;
  application.others = [&] { run_elsewhere(holder, "COMMIT"); };
  application.at_call = 20;
  application.serve(sql);
  std::atomic<bool> done{false};
  auto watch = std::async(std::launch::async, [&] {
    bool has_slept = false;
    for (; !done; std::this_thread::yield())
      has_slept |= node->database().write_lock().queue_size().waiting != 0;
    return has_slept;
  });
  const int code = sql.attempt("BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(2); COMMIT");
  done = true;
  CHECK_EQUAL(SQLITE_OK, code);
  CHECK_EQUAL(20, application.calls);
  CHECK_FALSE(watch.get());
}

TEST(Waiting, V_B1_a_deferred_transaction_waits_in_its_busy_handler_too) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  Sql holder(*node);
  Sql sql(*node);
  show_that_it_writes(reads);
  run_elsewhere(holder, reads + "; INSERT INTO t(x) VALUES(1)");
  Application application;
  application.others = [&] { run_elsewhere(holder, "COMMIT"); };
  application.at_call = 3;
  application.serve(sql);
  sql.run(reads);
  CHECK_EQUAL(3, application.calls);
  sql.run("INSERT INTO t(x) VALUES(2); COMMIT");
}

TEST(Waiting, V_B1_a_deferred_transaction_does_not_sleep_where_no_other_thread_runs) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  Sql holder(*node);
  Sql sql(*node);
  sql.run(reads + "; INSERT INTO t(x) VALUES(1); COMMIT");
  // The interpreter is locked during each call, and SQLite's own busy handler sleeps. Returns whether a read
  // slept.
  const auto sleeps = [&] {
    run_elsewhere(holder, "BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(1)");
    std::atomic<bool> done{false};
    auto watch = std::async(std::launch::async, [&] {
      bool has_slept = false;
      for (; !done; std::this_thread::yield())
        has_slept |= node->database().write_lock().queue_size().waiting != 0;
      return has_slept;
    });
    sql.run(reads);
    done = true;
    run_elsewhere(holder, "COMMIT");
    CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt("INSERT INTO t(x) VALUES(2)"));  // as with stock SQLite
    sql.run("ROLLBACK");
    return watch.get();
  };
  for (int i = 0; i < AppThreads::kTrials; i++) sleeps();
  CHECK_FALSE(sleeps());
}

TEST(Waiting, B1_a_deferred_transaction_waits_where_others_were_seen_to_run) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  Sql holder(*node), sql(*node);
  show_that_it_writes(reads);
  show_that_threads_run();
  holder.run("BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(4)");
  auto deferred_result = std::async(
      std::launch::async, [&] { return sql.attempt(reads + "; INSERT INTO t(x) VALUES(5); COMMIT"); });
  wait_for_sleeper();
  std::this_thread::sleep_for(
      5 * kLockTimings.concurrency_trial);  // the application is busy between two statements
  holder.run("COMMIT");
  LONGS_EQUAL(SQLITE_OK, deferred_result.get());
}

TEST(Waiting, P17_the_last_thread_that_could_end_the_transaction_gives_up) {
  show_that_threads_run();
  Sql holder(*node), sql(*node);
  // The thread of the open transaction has exited, so any other thread may have to run its COMMIT.
  run_elsewhere(holder, "BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(1)");
  sql.run("BEGIN; SELECT x FROM t");
  CHECK_EQUAL(SQLITE_BUSY, sql.attempt("UPDATE t SET x = 2"));
  STRCMP_CONTAINS("possible deadlock", sql.message().c_str());
  holder.run("COMMIT");
  sql.run("ROLLBACK; BEGIN; SELECT x FROM t; UPDATE t SET x = 2; COMMIT");
}

TEST(Waiting, a_write_waits_for_a_transaction_that_began_on_its_thread_and_ends_on_another) {
  node->timings().long_hold = std::chrono::minutes(2);
  Sql holder(*node), sql(*node);
  run_elsewhere(holder, "SELECT x FROM t");  // as a goroutine moves between threads
  holder.run("BEGIN IMMEDIATE");
  Application application;
  application.others = [&] { run_elsewhere(holder, "COMMIT"); };
  application.serve(sql);
  sql.run("BEGIN; SELECT x FROM t; INSERT INTO t(x) VALUES(1); COMMIT");
}

TEST(Waiting, V_B1_a_write_waits_for_a_leader_in_its_busy_handler) {
  Sql sql(*node);
  sql.run("INSERT INTO t(x) VALUES(1)");
  node->cluster().lose_leadership(true);
  node->cluster().wait_idle();
  node->cluster().set_node_state(NodeState::kLeaderless);
  Application application;
  application.others = [&] { node->cluster().gain_leadership(); };
  application.at_call = 3;
  application.serve(sql);
  sql.run("INSERT INTO t(x) VALUES(2)");
  CHECK_EQUAL(3, application.calls);
}

TEST(Waiting, V_B1_a_checkpoint_waits_for_a_reader_of_this_process_in_the_busy_handler) {
  node->checkpoint();
  Sql stock(stock_uri(*node));
  stock.run("BEGIN; SELECT count(*) FROM t");
  Sql sql(*node);
  sql.run("INSERT INTO t(x) VALUES(1)");
  Application application;
  application.others = [&] { stock.run("COMMIT"); };
  application.pause = std::chrono::milliseconds(10);
  application.serve(sql);
  STRCMP_EQUAL("0", sql.value("PRAGMA wal_checkpoint(FULL)").c_str());
  CHECK(application.calls > 0);
  // Without a busy timeout the PRAGMA reports that a reader is in the way.
  stock.run("BEGIN; SELECT count(*) FROM t");
  sql.run("INSERT INTO t(x) VALUES(1)");
  sql.busy_timeout(0);
  STRCMP_EQUAL("1", sql.value("PRAGMA wal_checkpoint(FULL)").c_str());
}

TEST(Waiting, V_B1_without_a_busy_handler_a_read_neither_waits_nor_fails) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  Sql holder(*node);
  Sql sql(*node);
  sql.run(reads + "; INSERT INTO t(x) VALUES(1); COMMIT");
  run_elsewhere(holder, "BEGIN IMMEDIATE");
  sql.busy_timeout(0);
  sql.run(reads);
  CHECK_EQUAL(SQLITE_BUSY, sql.attempt("INSERT INTO t(x) VALUES(2)"));
  sql.run("ROLLBACK");
  holder.run("COMMIT");
}

TEST(Waiting, B1_the_lock_is_kept_for_as_long_as_others_took_to_write) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  Sql sql(*node), writer(*node);
  sql.run(reads);
  // The application is busy between two statements.
  std::this_thread::sleep_for(kLockTimings.max_think_time);
  sql.run("INSERT INTO t(x) VALUES(1); COMMIT");
  sql.run(reads);
  auto other = std::async(std::launch::async, [&] { return writer.attempt("INSERT INTO t(x) VALUES(2)"); });
  wait_for_waiters(1);
  std::this_thread::sleep_for(kLockTimings.deferred_reservation * 3 / 2);
  CHECK_EQUAL(SQLITE_OK, sql.attempt("INSERT INTO t(x) VALUES(3); COMMIT"));
  LONGS_EQUAL(SQLITE_OK, other.get());
}

TEST(Waiting, V_B3_a_plain_begin_whose_first_statement_writes_waits_like_autocommit) {
  Sql holder(*node);
  Sql other(*node);
  holder.run("BEGIN; INSERT INTO t(x) VALUES(1)");
  std::future<int> code = std::async(
      std::launch::async, [&] { return other.attempt("BEGIN; INSERT INTO t(x) VALUES(2); COMMIT"); });
  wait_for_waiters(1);
  holder.run("COMMIT");
  LONGS_EQUAL(SQLITE_OK, code.get());
  STRCMP_EQUAL("2", other.value("SELECT count(*) FROM t").c_str());
}

TEST(Waiting, V_B3_plain_begins_all_succeed_among_writers) {
  start_writers(3);
  Sql sql(*node);
  for (int i = 0; i < 30; i++) sql.run("BEGIN; INSERT INTO t(x) VALUES('deferred'); COMMIT");
  stop_writers();
  STRCMP_EQUAL("30", sql.value("SELECT count(*) FROM t WHERE x = 'deferred'").c_str());
  CHECK_EQUAL(0, failures.load());
}

TEST(Waiting, B1_V_B2_a_transaction_that_read_too_early_has_the_lock_kept_for_its_next_attempt) {
  Sql writer(*node);
  Sql deferred(*node);
  writer.busy_timeout(0);
  deferred.run("BEGIN; SELECT count(*) FROM t");
  writer.run("INSERT INTO t(x) VALUES(1)");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, deferred.attempt("INSERT INTO t(x) VALUES(2)"));
  CHECK_EQUAL(0, sqlite3_get_autocommit(deferred.handle()));
  deferred.run("ROLLBACK");
  deferred.run("BEGIN; SELECT count(*) FROM t");
  CHECK_EQUAL(SQLITE_BUSY, writer.attempt("INSERT INTO t(x) VALUES(3)"));
  deferred.run("INSERT INTO t(x) VALUES(2); COMMIT");
  writer.busy_timeout(5000);
  writer.run("INSERT INTO t(x) VALUES(3)");
  STRCMP_EQUAL("3", writer.value("SELECT count(*) FROM t").c_str());
}

TEST(Waiting, B1_V_B2_transactions_that_read_and_then_write_do_not_starve) {
  start_writers(4);
  Sql sql(*node);
  int attempts = 0;
  int done = 0;
  while (done < 20 && attempts < 200) {
    attempts++;
    int code = sql.attempt("BEGIN; SELECT count(*) FROM t; INSERT INTO t(x) VALUES('deferred'); COMMIT");
    if (code == SQLITE_OK) {
      done++;
      continue;
    }
    CHECK_EQUAL(SQLITE_BUSY, code & 0xff);
    sql.run("ROLLBACK");
  }
  stop_writers();
  CHECK_EQUAL(20, done);
  CHECK_TRUE(attempts <= 80);  // two for each transaction, and some more if a reservation has expired
  CHECK_EQUAL(0, failures.load());
}

TEST(Waiting, B1_a_transaction_that_only_reads_after_a_refusal_does_not_keep_the_lock) {
  Sql writer(*node);
  Sql deferred(*node);
  deferred.run("BEGIN; SELECT count(*) FROM t");
  writer.run("INSERT INTO t(x) VALUES(1)");
  CHECK_EQUAL(SQLITE_BUSY_SNAPSHOT, deferred.attempt("INSERT INTO t(x) VALUES(2)"));
  deferred.run("ROLLBACK");
  deferred.run("BEGIN; SELECT count(*) FROM t");  // has the write lock, and only reads
  writer.busy_timeout(0);
  CHECK_EQUAL(SQLITE_BUSY, writer.attempt("INSERT INTO t(x) VALUES(1)"));
  deferred.run("COMMIT");
  for (int i = 0; i < 5; i++) {
    deferred.run("BEGIN; SELECT count(*) FROM t; COMMIT");
    writer.run("INSERT INTO t(x) VALUES(1)");
  }
}

TEST(Waiting, B1_what_one_connection_does_after_reading_is_known_of_the_next_one) {
  const auto begin = [](Sql& sql, int key) {
    sql.run("BEGIN; SELECT x FROM t WHERE id = " + std::to_string(key) + " OR x = 'some text'");
  };
  {
    Sql first(*node);
    begin(first, 1);
    first.run("INSERT INTO t(x) VALUES(1); COMMIT");
  }
  // Each transaction has a new connection, as for the requests of a web application, and none is retried.
  for (int i = 0; i < 3; i++) {
    Sql next(*node), writer(*node);
    writer.busy_timeout(0);
    begin(next, i + 2);
    CHECK_EQUAL(SQLITE_BUSY, writer.attempt("INSERT INTO t(x) VALUES(2)"));
    next.run("INSERT INTO t(x) VALUES(3); COMMIT");
  }
  // After a few transactions that only read, those that begin alike no longer take the lock.
  for (int i = 0; i < 4; i++) {
    Sql reader(*node);
    begin(reader, i);
    reader.run("COMMIT");
  }
  Sql reader(*node), writer(*node);
  begin(reader, 1);
  writer.busy_timeout(0);
  writer.run("INSERT INTO t(x) VALUES(2)");
}

TEST(Waiting, B1_nobody_waits_to_read_for_a_transaction_that_takes_long) {
  show_that_threads_run();
  show_that_it_writes("BEGIN; SELECT count(*) FROM t");
  const std::string reads = "BEGIN; SELECT count(*) FROM t; COMMIT";
  Sql holder(*node);
  // The application of `holder` is busy between two statements.
  holder.run("BEGIN; SELECT count(*) FROM t; INSERT INTO t(x) VALUES(1)");
  const auto read = [&] { Sql(*node).run(reads); };
  std::async(std::launch::async, read).get();  // this one was expected to write
  BlockingWriteLock& write_lock = node->database().write_lock();
  auto others = std::async(std::launch::async, [&] {
    for (int i = 0; i < 2; i++) read();
  });
  bool has_waited = false;
  while (others.wait_for(std::chrono::seconds(0)) != std::future_status::ready) {
    has_waited |= write_lock.queue_size().waiting != 0;
  }
  CHECK_FALSE(has_waited);
  // The predictor learns from transactions without the lock, too.
  Sql reader(*node);
  reader.run(reads);
  reader.run("BEGIN; SELECT count(*) FROM t");
  CHECK_EQUAL(0U, write_lock.queue_size().owners);
}

TEST(Waiting, a_kind_that_mostly_reads_does_not_take_the_lock) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  show_that_it_mostly_reads(reads);
  Sql reader(*node), writer(*node);
  reader.run(reads);
  writer.busy_timeout(0);
  LONGS_EQUAL(SQLITE_OK, writer.attempt("INSERT INTO t(x) VALUES(2)"));
}

TEST(Waiting, only_a_kind_that_nearly_always_writes_waits_long_before_it_reads) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  Sql sql(*node);
  sql.run(reads + "; INSERT INTO t(x) VALUES(1); COMMIT");
  CHECK_FALSE(waits_long(sql, reads + "; COMMIT"));
  show_that_it_writes(reads);
  CHECK_TRUE(waits_long(sql, reads + "; COMMIT"));
}

TEST(Waiting, a_retry_waits_for_a_slow_writer_and_then_succeeds) {
  const auto count_refusals = [this](const std::string& reads) {
    Sql sql(*node);
    int refusals = 0;
    for (; refusals < 5 && !waits_long(sql, reads); refusals++) {
      LONGS_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt("INSERT INTO t(x) VALUES(2)"));
      sql.run("ROLLBACK");
    }
    sql.run("INSERT INTO t(x) VALUES(2); COMMIT");
    return refusals;
  };
  LONGS_EQUAL(1, count_refusals("BEGIN; SELECT max(x) FROM t"));

  show_that_it_mostly_reads("BEGIN; SELECT count(*) FROM t");
  LONGS_EQUAL(2, count_refusals("BEGIN; SELECT count(*) FROM t"));
}

TEST(Waiting, refusals_at_commit_make_a_retry_wait_too) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  const std::string grows = "INSERT INTO t(x) VALUES(zeroblob(20000)); COMMIT";
  Sql sql(*node);
  sql.run("CREATE TABLE large(x)");
  show_that_it_mostly_reads(reads);

  int refusals = 0;
  for (; refusals < 5 && !waits_long(sql, reads, "INSERT INTO large VALUES(zeroblob(20000))"); refusals++) {
    LONGS_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt(grows));
    CHECK_TRUE(sqlite3_get_autocommit(sql.handle()));
  }
  LONGS_EQUAL(2, refusals);
  sql.run(grows);
}

TEST(Waiting, a_kind_that_often_writes_waits_long_after_many_conflicts) {
  const std::string reads = "BEGIN; SELECT count(*) FROM t";
  int refusals = 0;
  for (; refusals < 100; refusals++) {
    Sql sql(*node);
    sql.run(reads + "; COMMIT");
    if (waits_long(sql, reads)) break;

    LONGS_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt("INSERT INTO t(x) VALUES(2)"));
  }
  CHECK_COMPARE(refusals, >, 10);
  CHECK_COMPARE(refusals, <, 100);
}

TEST(Waiting, B1_two_who_read_both_databases_and_write_to_one_each_do_not_take_the_lock_from_each_other) {
  Sql(*node, "two.db").run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  constexpr int kEach = 20;
  std::atomic<int> refused{0};
  std::latch both(2);
  const auto write = [&](const std::string& mine, const std::string& other) {
    Sql sql(*node, mine);
    sql.run("ATTACH 'file:" + node->directory() + "/" + other + "?vfs=dqlite' AS two");
    both.arrive_and_wait();
    for (int done = 0; done < kEach && refused < kEach;) {
      const int code =
          sql.attempt("BEGIN; SELECT count(*) FROM main.t, two.t; INSERT INTO main.t(x) VALUES(1); COMMIT");
      if (code == SQLITE_OK) {
        done++;
      } else {
        refused++;
        sql.run("ROLLBACK");
      }
    }
  };
  auto one = std::async(std::launch::async, write, "app.db", "two.db");
  write("two.db", "app.db");
  one.get();
  // Half of them would fail if each waited until the other had lost its lock.
  CHECK_TRUE(refused <= kEach / 4);
}

TEST(Waiting, a_write_waits_for_a_leader_also_in_a_transaction_that_has_read) {
  node->cluster().lose_leadership(true);
  node->cluster().wait_idle();
  node->cluster().set_node_state(NodeState::kLeaderless);
  Sql sql(*node), other(*node);
  for (Sql* each : {&sql, &other}) each->busy_timeout(0);  // no busy handler, as in the sqlite3 shell
  sql.run("BEGIN; SELECT count(*) FROM t");
  auto in_transaction =
      std::async(std::launch::async, [&] { return sql.attempt("INSERT INTO t(x) VALUES(1); COMMIT"); });
  auto alone = std::async(std::launch::async, [&] { return other.attempt("INSERT INTO t(x) VALUES(2)"); });
  for (auto* each : {&in_transaction, &alone}) {
    CHECK_TRUE(each->wait_for(std::chrono::milliseconds(50)) == std::future_status::timeout);
  }
  node->cluster().gain_leadership();
  // One of the two is the first to write, and only that may refuse the other one.
  const int first = in_transaction.get();
  const int second = alone.get();
  CHECK_TRUE(first == SQLITE_OK || first == SQLITE_BUSY || first == SQLITE_BUSY_SNAPSHOT);
  CHECK_TRUE(second == SQLITE_OK || second == SQLITE_BUSY);
  CHECK_TRUE(first == SQLITE_OK || second == SQLITE_OK);
}

TEST(Waiting, a_write_that_keeps_another_node_s_writers_waiting_does_not_wait_for_a_leader) {
  TemporaryDirectory elsewhere;
  TestNode second(elsewhere.path());
  Sql(second).run("CREATE TABLE t(x)");
  Sql sql(*node);
  sql.busy_timeout(0);
  sql.run("ATTACH 'file:" + elsewhere.path() + "/app.db?vfs=dqlite&timeout=60000' AS second");
  sql.run("BEGIN; INSERT INTO main.t(x) VALUES(1)");
  second.cluster().lose_leadership(true);
  second.cluster().wait_idle();
  second.cluster().set_node_state(NodeState::kLeaderless);
  auto refused =
      std::async(std::launch::async, [&] { return sql.attempt("INSERT INTO second.t VALUES(1)"); });
  const bool is_at_once = refused.wait_for(std::chrono::seconds(10)) == std::future_status::ready;
  second.cluster().set_node_state(NodeState::kFollower);
  const int code = refused.get();
  CHECK_TRUE(is_at_once);
  CHECK_EQUAL(codec::kNoQuorum, code);
}

TEST(Waiting, a_write_learns_at_once_that_another_node_leads_or_that_nobody_has_for_long) {
  Sql sql(*node, "app.db", "&timeout=300ms");
  node->cluster().lose_leadership(true);
  node->cluster().wait_idle();
  CHECK_EQUAL(codec::kNotLeader, sql.attempt("INSERT INTO t(x) VALUES(1)"));
  node->cluster().set_node_state(NodeState::kLeaderless);
  auto waiting = std::async(std::launch::async, [&] { return sql.attempt("INSERT INTO t(x) VALUES(1)"); });
  node->cluster().set_node_state(NodeState::kFollower);
  LONGS_EQUAL(codec::kNotLeader, waiting.get());
  node->cluster().set_node_state(NodeState::kLeaderless);
  // The first attempt waits for a leader until the timeout. SQLite's further attempts do not wait again.
  sql.busy_timeout(200);
  CHECK_EQUAL(codec::kNoQuorum, sql.attempt("INSERT INTO t(x) VALUES(1)"));
  CHECK_EQUAL(codec::kNoQuorum, sql.attempt("INSERT INTO t(x) VALUES(1)"));
}

TEST(Waiting, no_write_begins_in_a_term_that_the_consensus_has_ended) {
  Sql sql(*node, "app.db");
  sql.busy_timeout(0);
  node->cluster().set_node_state(NodeState::kFollower);  // the applier thread has not reported it yet
  LONGS_EQUAL(SQLITE_BUSY, sql.attempt("BEGIN IMMEDIATE"));

  node->cluster().lose_leadership(true);
  node->cluster().wait_idle();
  node->cluster().gain_leadership();
  sql.run("INSERT INTO t(x) VALUES(1)");
}

TEST(Waiting, a_second_election_does_not_extend_the_timeout_of_a_write) {
  node->cluster().lose_leadership(true);
  node->cluster().wait_idle();
  node->cluster().begin_election_after(0);  // would end as soon as somebody waits for it
  const std::chrono::seconds timeout(10);
  CHECK_FALSE(node->storage().replication().leadership().wait_for_leader(Clock::now() - timeout, timeout,
                                                                         [] { return true; }));
}

TEST(Waiting, the_log_has_one_line_for_each_write_that_waits) {
  Sql sql(*node, "app.db", "&timeout=1ms");
  int calls = 0;
  const auto until_twenty = [](void* count, int) { return ++*static_cast<int*>(count) % 20 != 0 ? 1 : 0; };
  sqlite3_busy_handler(sql.handle(), until_twenty, &calls);
  node->cluster().lose_leadership(true);
  node->cluster().wait_idle();
  node->cluster().set_node_state(NodeState::kJoining);
  const sqlite3_api_routines* const api = sqlite3_api;
  sqlite3_api_routines listening = *api;
  listening.log = keep_log_line;
  set_sqlite_api(&listening);
  for (int i = 0; i < 2; i++) CHECK_EQUAL(codec::kNoQuorum, sql.attempt("INSERT INTO t(x) VALUES(1)"));
  set_sqlite_api(api);
  CHECK_EQUAL(40, calls);
  LONGS_EQUAL(2, log_lines.size());
  log_lines.clear();
}

TEST(Waiting, V_B4_a_busy_handler_that_sleeps_by_itself_gets_through) {
  start_writers(4);
  Sql sql(*node);
  int calls = 0;
  sqlite3_busy_handler(sql.handle(), sleep_ten, &calls);
  for (int i = 0; i < 15; i++) sql.run("INSERT INTO t(x) VALUES('patient')");
  stop_writers();
  CHECK_TRUE(calls <= 150);
  CHECK_EQUAL(0, failures.load());
}

TEST(Waiting, V_B4_a_writer_whose_main_database_is_on_another_vfs_gets_through) {
  start_writers(3);
  Sql sql(":memory:");
  sql.busy_timeout(5000);
  sql.run("ATTACH 'file:" + directory.path() + "/app.db?vfs=dqlite' AS replicated");
  for (int i = 0; i < 15; i++) sql.run("INSERT INTO replicated.t(x) VALUES('attached')");
  stop_writers();
  CHECK_EQUAL(0, failures.load());
}

TEST(Waiting, A10_a_select_after_a_refused_insert_sees_committed_rows_only) {
  Sql holder(*node);
  Sql other(*node);
  other.busy_timeout(0);
  holder.run("INSERT INTO t(x) VALUES(1)");
  holder.run("BEGIN IMMEDIATE; INSERT INTO t(x) VALUES(2)");
  CHECK_EQUAL(SQLITE_BUSY, other.attempt("INSERT INTO t(x) VALUES(3)"));
  STRCMP_EQUAL("1", other.value("SELECT count(*) FROM t").c_str());
  // A proposed transaction is not visible either.
  size_t before = node->cluster().proposals();
  node->cluster().pause();
  std::future<int> code = std::async(std::launch::async, [&] { return holder.attempt("COMMIT"); });
  node->cluster().wait_proposed(before + 1);
  STRCMP_EQUAL("1", other.value("SELECT count(*) FROM t").c_str());
  node->cluster().resume();
  LONGS_EQUAL(SQLITE_OK, code.get());
  STRCMP_EQUAL("2", other.value("SELECT count(*) FROM t").c_str());
}

TEST(Waiting, lost_leadership_wakes_the_waiters_and_each_is_told) {
  Sql holder(*node);
  holder.run("BEGIN IMMEDIATE");
  std::vector<std::unique_ptr<Sql>> others;
  std::vector<std::future<int>> codes;
  for (int i = 0; i < 3; i++) {
    others.push_back(std::make_unique<Sql>(*node));
    others.back()->busy_timeout(600000);
    codes.push_back(std::async(std::launch::async, [sql = others.back().get()] {
      return sql->attempt("INSERT INTO t(x) VALUES(2)");
    }));
  }
  wait_for_waiters(3);
  node->cluster().lose_leadership(false);
  for (std::future<int>& code : codes) LONGS_EQUAL(codec::kNotLeader, code.get());
  holder.run("ROLLBACK");
}
