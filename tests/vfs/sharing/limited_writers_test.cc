// After refusals, a guest's transaction that mostly reads waits for the deferred writers of all guests of its machine.

#include "tests/vfs/sharing/machines.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(LimitedWriters, HostAndGuest) {
  const std::string request = std::string("BEGIN;") + kCounter;
  Guest first_guest{host};
  Guest second_guest{host};

  void setup() override {
    HostAndGuest::setup();
    cluster.timings->optional_wait = cluster.timings->writer_expiry = kLongTime;
  }
  // Runs requests of which a fifth write, and are refused unless `succeed` is true.
  void run_requests(int writers, bool succeed) {
    Session rival(host);
    for (int i = 0; i < writers; i++) {
      Session sql(first_guest);  // a new connection, whose transaction is no retry
      for (int k = 0; k < 4; k++) sql.run(request + "; COMMIT");

      sql.run(request);
      if (!succeed) rival.run(kRaise);
      LONGS_EQUAL(succeed ? SQLITE_OK : SQLITE_BUSY_SNAPSHOT, sql.attempt(kRaise));
      sql.run(succeed ? "COMMIT" : "ROLLBACK");
    }
  }
  void lower_limit_to_one() {
    run_requests(25, false);
  }
  // Leaves a deferred writer under way that does not hold the write lock.
  void refuse(Session & sql) {
    sql.run(request);
    Session(host).run(kRaise);
    LONGS_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt(kRaise));
  }
  // True if `text` calls the busy handler, which gives up at once.
  static bool waits(Session & sql, const std::string& text) {
    bool was_called = false;
    const auto give_up = [](void* flag, int) {
      *static_cast<bool*>(flag) = true;
      return 0;
    };
    sqlite3_busy_handler(sql.handle(), give_up, &was_called);
    sql.run(text + "; COMMIT");
    sql.busy_timeout(kLongMs);
    return was_called;
  }
};

TEST(LimitedWriters, nothing_waits_after_few_refusals) {
  Session writer(first_guest), reader(second_guest);
  run_requests(25, true);
  refuse(writer);
  CHECK_FALSE(waits(reader, request));
}

TEST(LimitedWriters, a_request_waits_until_the_writer_has_ended_and_takes_no_lock) {
  Session writer(first_guest), reader(second_guest);
  lower_limit_to_one();
  writer.run(request + ";" + kRaise);
  CHECK_TRUE(waits(reader, request));
  writer.run("COMMIT");
  CHECK_FALSE(waits(reader, request));

  reader.run(request);
  CHECK_FALSE(host.write_lock().holder().exists);
}

TEST(LimitedWriters, other_reads_do_not_wait) {
  Session writer(first_guest), reader(second_guest);
  const std::string only_reads = std::string("BEGIN;") + kSumOfAll;
  lower_limit_to_one();
  refuse(writer);
  for (int i = 0; i < 10; i++) CHECK_FALSE(waits(reader, only_reads));
  CHECK_FALSE(waits(reader, std::string(kCounter) + "; BEGIN"));
  CHECK_TRUE(waits(reader, request));
}

TEST(LimitedWriters, a_retry_takes_the_lock_although_the_limit_is_reached) {
  Session retrying(first_guest), writer(second_guest);
  lower_limit_to_one();
  refuse(retrying);
  retrying.run("ROLLBACK");
  refuse(writer);

  retrying.run(request);
  CHECK_TRUE(host.write_lock().holder().exists);
  retrying.run(std::string(kRaise) + "; COMMIT");
}

TEST(LimitedWriters, a_request_does_not_wait_for_a_writer_on_its_own_thread) {
  Session writer(first_guest), reader(first_guest);
  lower_limit_to_one();
  writer.run(request + ";" + kRaise);
  CHECK_FALSE(waits(reader, request));
}

TEST(LimitedWriters, the_end_of_the_writer_wakes_a_sleeping_request) {
  Session writer(first_guest), reader(second_guest);
  lower_limit_to_one();
  refuse(writer);

  std::atomic<int> sleeps{0};
  const auto sleep_long = [](void* count, int) {
    ++*static_cast<std::atomic<int>*>(count);
    sqlite3_vfs* vfs = sqlite3_vfs_find("dqlite");
    vfs->xSleep(vfs, 1000 * kLongMs);
    return 1;
  };
  sqlite3_busy_handler(reader.handle(), sleep_long, &sleeps);
  std::future<int> code = reader.start(request + "; COMMIT");
  eventually([&] { return sleeps != 0; });
  writer.run("ROLLBACK");

  CHECK(code.wait_for(kLongTime / 2) == std::future_status::ready);
  LONGS_EQUAL(SQLITE_OK, code.get());
  LONGS_EQUAL(1, sleeps.load());
}

TEST(LimitedWriters, a_writer_that_never_ends_delays_a_request_only_briefly_and_then_expires) {
  Session writer(first_guest), reader(second_guest);
  lower_limit_to_one();
  refuse(writer);

  cluster.timings->optional_wait = std::chrono::milliseconds(1);
  std::future<int> code = reader.start(request + "; COMMIT");
  CHECK(code.wait_for(kLongTime / 2) == std::future_status::ready);
  LONGS_EQUAL(SQLITE_OK, code.get());

  cluster.timings->optional_wait = kLongTime;
  CHECK_TRUE(waits(reader, request));
  cluster.timings->writer_expiry = std::chrono::milliseconds(1);
  CHECK_FALSE(waits(reader, request));
}

TEST(LimitedWriters, refusals_at_commit_lower_the_limit_too) {
  const std::string grows = "INSERT INTO log VALUES(zeroblob(20000))";
  Session rival(host), writer(first_guest), reader(second_guest);
  rival.run("CREATE TABLE log(x); CREATE TABLE other(x)");
  run_requests(2, true);
  for (int i = 0; i < 25; i++) {
    Session sql(first_guest);
    for (int k = 0; k < 4; k++) sql.run(request + "; COMMIT");

    sql.run(request);
    rival.run("INSERT INTO other VALUES(zeroblob(20000))");
    sql.run(grows);
    LONGS_EQUAL(SQLITE_BUSY_SNAPSHOT, sql.attempt("COMMIT"));
  }

  writer.run(request + ";" + kRaise);
  CHECK_TRUE(waits(reader, request));
}
