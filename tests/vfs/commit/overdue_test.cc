// No writer builds on a proposal that is overdue.

#include "tests/vfs/sharing/machines.h"
#include "vfs/commit/committer.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;
using std::chrono::milliseconds;

TEST_GROUP(CommitTimer) {
  CommitTimer timer{milliseconds(20)};

  void commit(int count, Clock::duration time) {
    for (int i = 0; i < count; i++) timer.committed(time);
  }
};

TEST(CommitTimer, the_limit_follows_the_usual_time_and_never_falls_below_the_shortest) {
  commit(100, milliseconds(80));
  CHECK(timer.limit() > milliseconds(300) && timer.limit() <= milliseconds(320));
  commit(100, milliseconds(1));
  CHECK(timer.limit() == milliseconds(20));
}

TEST(CommitTimer, an_outage_hardly_raises_the_limit) {
  commit(100, milliseconds(10));
  commit(1, std::chrono::minutes(1));
  CHECK(timer.limit() < milliseconds(60));
}

TEST_GROUP(Overdue) {
  Cluster cluster;
  std::optional<Machine> host;
  std::optional<Guest> guest;
  const std::string insert = "INSERT INTO t VALUES(7, 'order')";

  void setup() override {
    cluster.timings->min_overdue = milliseconds(1);
    host.emplace(cluster);
    guest.emplace(*host);
    Session(*host).run(kSchema);
  }

  // Returns when the proposal of the INSERT is overdue, and its thread has released the write lock.
  std::future<int> propose(Session & sql) {
    host->replicator().pause();
    std::future<int> code = sql.propose(*host, insert);
    eventually([&] {
      return host->node().storage().replication().committer().has_overdue(host->node().database());
    });
    eventually([&] { return !host->write_lock().holder().exists; });
    return code;
  }
  // Begins a new term without the waiting entries.
  void overwrite() {
    host->replicator().lose_leadership(false);
    host->replicator().resume();
    host->replicator().gain_leadership();
  }
  // Runs the same INSERT after `before`, and returns when it has asked for the write lock.
  std::future<int> repeat(Session & sql, const std::string& before) {
    std::future<int> code = sql.start(before + insert);
    eventually([&] { return host->write_lock().holder().exists || is_done(code); });
    return code;
  }
};

TEST(Overdue, B15_a_writer_is_not_told_of_a_duplicate_that_is_then_lost) {
  for (Process* process : std::array<Process*, 2>{&*host, &*guest}) {
    for (const char* before : {"", "BEGIN IMMEDIATE;"}) {
      Session first(*host);
      Session second(*process);
      std::future<int> lost = propose(first);
      std::future<int> repeated = repeat(second, before);
      overwrite();
      LONGS_EQUAL(codec::kNotCommitted, lost.get());
      LONGS_EQUAL(SQLITE_OK, repeated.get());
      second.run(*before == 0 ? "DELETE FROM t" : "ROLLBACK");
    }
  }
}

TEST(Overdue, B15_a_writer_waits_in_its_busy_handler_until_the_proposal_is_committed) {
  Session first(*host);
  Session second(*host);
  std::future<int> late = propose(first);
  std::future<int> repeated = repeat(second, "");
  host->replicator().resume();
  LONGS_EQUAL(SQLITE_OK, late.get());
  LONGS_EQUAL(SQLITE_CONSTRAINT_PRIMARYKEY, repeated.get());
}

TEST(Overdue, B15_without_a_busy_timeout_the_write_is_refused_with_the_reason) {
  for (const char* before : {"", "BEGIN; SELECT * FROM sqlite_schema;"}) {
    Session first(*host);
    Session second(*host);
    std::future<int> late = propose(first);
    second.busy_timeout(0);
    const int code = second.attempt(before + insert);
    const std::string reason = second.message();
    host->replicator().resume();
    LONGS_EQUAL(SQLITE_OK, late.get());
    CHECK_EQUAL(SQLITE_BUSY, code);
    STRCMP_CONTAINS("majority", reason.c_str());
    first.run("DELETE FROM t");
  }
}

TEST(Overdue, B15_a_guest_that_is_next_in_the_queue_waits_too) {
  Session first(*host);
  Session second(*guest);
  std::future<int> lost = propose(first);
  const LockOwner holder;
  eventually([&] { return host->write_lock().acquire(&holder); });
  std::future<int> repeated = second.start(insert);
  eventually([&] { return host->write_lock().queue_size().owners == 1; });
  host->write_lock().release(&holder);
  eventually([&] { return host->write_lock().queue_size().owners == 0; });
  overwrite();
  LONGS_EQUAL(codec::kNotCommitted, lost.get());
  LONGS_EQUAL(SQLITE_OK, repeated.get());
}

TEST(Overdue, other_databases_are_not_affected) {
  Session first(*host);
  Session second(*host, "", "second.db");
  second.run(kSchema);
  std::future<int> late = propose(first);
  second.busy_timeout(0);
  const int code = second.attempt("BEGIN IMMEDIATE; ROLLBACK");
  host->replicator().resume();
  LONGS_EQUAL(SQLITE_OK, late.get());
  CHECK_EQUAL(SQLITE_OK, code);
}
