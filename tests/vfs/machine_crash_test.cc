// A node executes SQL, and its machine stops at any call to the disk. Everything that was acknowledged must
// be there afterwards.
//
// The log is the fake cluster's, and loses only what the node no longer needs: entries up to its durable
// point. Either the disk loses what was not synced, sector by sector, or only the processes end. With
// DQLITE_EVERY_CALL=1 the test tries every call, otherwise a sample.
#include <atomic>
#include <cstdlib>
#include <set>
#include <thread>

#include "codec/base/clock.h"
#include "tests/lib/fault_file_system.h"
#include "tests/lib/sanitizers.h"
#include "tests/vfs/fixture.h"
#include "tests/vfs/replica/sent_snapshot.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// A sanitizer makes this test many times slower, so it tries fewer calls.
#if defined(DQLITE_THREAD_SANITIZER) || defined(DQLITE_ADDRESS_SANITIZER)
constexpr uint64_t kFewer = 5;
#else
constexpr uint64_t kFewer = 1;
#endif

// With these limits a few rows are a large transaction, which is sent in fragments.
constexpr TransactionLimits kSmall{8 << 10, 4 << 10, 2};

// One run of a process on the machine.
class ProcessRun {
 public:
  ProcessRun(FaultDisk& disk, const std::string& directory, std::vector<LogEntry> log, uint64_t dropped = 0)
      : files_(disk), node_(directory, std::move(log), kSmall, files_, dropped) {}
  TestNode& node() { return node_; }

 private:
  FaultFiles files_;
  TestNode node_;
};

struct Ledger {
  std::set<std::string> acknowledged;
  std::set<std::string> uncertain;
};

std::set<std::string> lines_of(const std::string& text) {
  std::set<std::string> lines;
  for (size_t begin = 0; begin < text.size();) {
    const size_t end = std::min(text.find('\n', begin), text.size());
    if (end > begin) lines.insert(text.substr(begin, end - begin));
    begin = end + 1;
  }
  return lines;
}

// Writes to two databases. Each row tells which transaction wrote it.
class Workload {
 public:
  Workload(TestNode& node, const FaultDisk& disk, Ledger& ledger)
      : node_(node), disk_(disk), ledger_(ledger) {}

  void run() {
    Sql sql(node_);
    sql.run("ATTACH 'file:" + node_.directory() + "/second.db?vfs=dqlite' AS second");
    rows(sql, 1, 8);
    checkpoint();
    rows(sql, 9, 12);
    large(sql, 100, 160);
    checkpoint();
    if (!disk_.is_off()) (void)sql.attempt("DELETE FROM filler; VACUUM");
    large(sql, 200, 230);
    checkpoint();
    rows(sql, 13, 16);
    checkpoint();
  }

 private:
  void commit(Sql& sql, const std::vector<int>& ids, const std::string& statements) {
    if (disk_.is_off()) return;
    const bool done = sql.attempt("BEGIN IMMEDIATE;" + statements + "COMMIT") == SQLITE_OK;
    for (int id : ids) (done ? ledger_.acknowledged : ledger_.uncertain).insert(std::to_string(id));
    if (!done && sqlite3_get_autocommit(sql.handle()) == 0) (void)sql.attempt("ROLLBACK");
  }
  void rows(Sql& sql, int first, int last) {
    for (int id = first; id <= last; id++) {
      const std::string value = std::to_string(id);
      commit(sql, {id},
             "INSERT INTO main.t VALUES(" + value + ", randomblob(700)); INSERT INTO second.t VALUES(" +
                 value + ", 1);");
    }
  }
  void large(Sql& sql, int first, int last) {
    std::vector<int> ids;
    std::string statements;
    for (int id = first; id <= last; id++) {
      ids.push_back(id);
      const std::string value = std::to_string(id);
      statements += "INSERT INTO main.t VALUES(" + value +
                    ", randomblob(1500)); INSERT INTO second.t VALUES(" + value +
                    ", 2); INSERT INTO filler VALUES(zeroblob(900));";
    }
    // Another thread writes to a third database and asks for checkpoints, so that both happen between the
    // fragments.
    std::atomic<bool> is_over{false};
    std::thread beside([&] {
      Sql third("file:" + node_.directory() + "/third.db?vfs=dqlite");  // fails if the machine has stopped
      while (!is_over && !disk_.is_off()) {
        (void)third.attempt("INSERT INTO t VALUES(1)");
        (void)node_.cluster().request_checkpoint(std::chrono::steady_clock::now() + std::chrono::seconds(20));
      }
    });
    commit(sql, ids, statements);
    is_over = true;
    beside.join();
  }
  // Waits for a checkpoint, or until the machine stops.
  void checkpoint() {
    if (disk_.is_off()) return;
    const Deadline end = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    const Result<uint64_t> asked = node_.cluster().request_checkpoint(end);
    while (asked && !disk_.is_off() && std::chrono::steady_clock::now() < end) {
      const Deadline soon = std::chrono::steady_clock::now() + std::chrono::milliseconds(2);
      if (node_.storage().checkpointer().wait(*asked, soon)) return;
    }
    CHECK_TEXT(disk_.is_off(), "the checkpoint failed or timed out although the machine is running");
  }

  TestNode& node_;
  const FaultDisk& disk_;
  Ledger& ledger_;
};

bool every_call() {
  return std::getenv("DQLITE_EVERY_CALL") != nullptr;
}

}  // namespace

TEST_GROUP(MachineCrash) {
  TemporaryDirectory directory;
  TemporaryDirectory other_directory;

  void check_equal(TestNode & one, TestNode & other) {
    for (const char* name : {"app.db", "second.db", "third.db"}) {
      Sql left(one, name);
      Sql right(other, name);
      STRCMP_EQUAL(dump(left).c_str(), dump(right).c_str());
      STRCMP_EQUAL("ok", left.value("PRAGMA integrity_check").c_str());
      CHECK_TRUE(one.database(name).committed().mark.checksum ==
                 other.database(name).committed().mark.checksum);
    }
  }

  // Stops the machine at that call, and checks what a restart finds. False: the workload needed fewer calls.
  bool stops_at(uint64_t call, bool power) {
    FaultDisk disk(call);
    std::vector<LogEntry> log;
    uint64_t durable = 0;
    Ledger ledger;
    bool in_time = false;
    {
      ProcessRun process(disk, directory.path(), {});
      {
        Sql sql(process.node());
        sql.run("PRAGMA page_size=1024; CREATE TABLE t(id INTEGER PRIMARY KEY, x); CREATE TABLE filler(x)");
        Sql second(process.node(), "second.db");
        second.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
        Sql third(process.node(), "third.db");
        third.run("CREATE TABLE t(x)");
      }
      disk.crash_at(call);
      Workload(process.node(), disk, ledger).run();
      process.node().cluster().wait_idle();
      in_time = disk.is_off();
      log = process.node().cluster().log();
      durable = process.node().cluster().droppable();
    }
    power ? disk.power_loss() : disk.kill();
    {
      ProcessRun process(disk, directory.path(), log, durable);
      FaultDisk calm;
      ProcessRun reference(calm, other_directory.path(), log);
      check_equal(process.node(), reference.node());
      Sql sql(process.node());
      const std::set<std::string> found = lines_of(sql.rows("SELECT id FROM t"));
      for (const std::string& id : ledger.acknowledged) CHECK_TRUE(found.contains(id));
      for (const std::string& id : found) {
        CHECK_TRUE(ledger.acknowledged.contains(id) || ledger.uncertain.contains(id));
      }
      // The database can still be written.
      sql.run("INSERT INTO t VALUES(1000, 'later')");
      process.node().checkpoint();
    }
    return in_time;
  }
};

TEST(MachineCrash, A12_B12_all_that_was_acknowledged_is_there_after_a_stop_at_any_call) {
  const uint64_t step = every_call() ? 1 : 7 * kFewer;
  for (const bool power : {true, false}) {
    uint64_t call = power ? 1 : 4;
    while (stops_at(call, power)) call += step;
    CHECK(call > 100);
  }
}

TEST(MachineCrash,
     B10_a_first_copy_from_a_plain_stream_stopped_at_any_call_leaves_a_node_that_takes_it_again) {
  TestNode sender(other_directory.path());
  for (const char* name : {"app.db", "second.db", "third.db"}) {
    Sql sql(sender, name);
    sql.run("PRAGMA page_size=1024; CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
    for (int i = 1; i <= 20; i++) sql.run("INSERT INTO t(x) VALUES(randomblob(500))");
  }
  sender.checkpoint();
  const Bytes stream = plain_stream_of(sender);
  bool in_time = true;
  uint64_t call = 1;
  for (; in_time; call += every_call() ? 1 : kFewer) {
    for (const bool is_power : {true, false}) {
      FaultDisk disk(call);
      {
        ProcessRun process(disk, directory.path(), {});
        CHECK_TRUE(process.node().storage().database_set().open_database("app.db", true).is_ok());
        disk.crash_at(call);
        const Status installed = finish_plain_stream(process.node(), stream);
        in_time = disk.is_off();
        CHECK_TRUE(in_time || installed.is_ok());
      }
      is_power ? disk.power_loss() : disk.kill();
      ProcessRun process(disk, directory.path(), {});
      const Status again = finish_plain_stream(process.node(), stream);
      if (!again) FAIL(again.message().c_str());
      check_equal(process.node(), sender);
    }
  }
  CHECK(call > 20);
}

TEST(MachineCrash, B10_a_plain_installation_stopped_at_any_call_leaves_a_node_that_takes_it_again) {
  TestNode sender(other_directory.path());
  {
    Sql sql(sender);
    sql.run("PRAGMA page_size=1024; CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
    Sql second(sender, "second.db");
    second.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
    Sql third(sender, "third.db");
    third.run("CREATE TABLE t(x)");
    for (int i = 1; i <= 30; i++) {
      sql.run("INSERT INTO t VALUES(" + std::to_string(i) + ", randomblob(500))");
      second.run("INSERT INTO t VALUES(" + std::to_string(i) + ", 1)");
    }
  }
  const std::vector<LogEntry> old_log = sender.cluster().log();
  {
    Sql sql(sender);
    sql.run("UPDATE t SET x = randomblob(900); INSERT INTO t SELECT id + 100, x FROM t");
    Sql second(sender, "second.db");
    second.run("DELETE FROM t WHERE id % 2");
  }
  sender.checkpoint();
  const Bytes stream = plain_stream_of(sender);
  bool in_time = true;
  size_t stops = 0;
  for (uint64_t call = 1; in_time; call += every_call() ? 1 : 3) {
    FaultDisk disk(call);
    {
      ProcessRun process(disk, directory.path(), old_log);
      process.node().checkpoint();
      disk.crash_at(call);
      const Status installed = finish_plain_stream(process.node(), stream);
      in_time = disk.is_off();
      if (in_time) stops++;
      CHECK_TRUE(in_time || installed.is_ok());
    }
    call % 2 == 0 ? disk.kill() : disk.power_loss();
    ProcessRun process(disk, directory.path(), {});
    const Status again = finish_plain_stream(process.node(), stream);
    if (!again) FAIL(again.message().c_str());
    check_equal(process.node(), sender);
  }
  CHECK(stops > 20);
}
