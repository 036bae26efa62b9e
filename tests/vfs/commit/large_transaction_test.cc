// Transactions that are larger than the memory in which a node keeps them.

#include <cstdlib>
#include <filesystem>
#include <future>

#include "tests/lib/memory_limit.h"
#include "tests/vfs/fixture.h"
#include "tests/vfs/spill_faults.h"
#include "vfs/replica/snapshot.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// Writes 200 rows of about one page each, with a page cache that has room for five.
constexpr const char* kFill =
    "PRAGMA cache_size = 5; WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200) "
    "INSERT INTO t SELECT i, hex(randomblob(1900)) FROM n";

}  // namespace

TEST_GROUP(LargeTransaction) {
  TemporaryDirectory directory;
  SpillFaults faults;
  FaultySpills files{faults};
  std::unique_ptr<TestNode> node;

  void setup() override {
    TransactionLimits limits;
    limits.memory_bytes = 3 * 4096;
    node = std::make_unique<TestNode>(directory.path(), std::vector<LogEntry>(), limits, files);
    Sql sql(*node);
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  }
  void teardown() override {
    node.reset();
  }
  static bool comes_true(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(20);
    while (!condition()) {
      if (std::chrono::steady_clock::now() > deadline) return false;
      std::this_thread::yield();
    }
    return true;
  }
};

TEST(LargeTransaction, pages_that_do_not_fit_in_memory_are_read_back_and_committed) {
  Sql sql(*node);
  sql.run("BEGIN");
  sql.run(kFill);
  CHECK(faults.writes > 100);
  STRCMP_EQUAL("200|760000", sql.rows("SELECT count(*), sum(length(x)) FROM t").substr(0, 10).c_str());
  sql.run("UPDATE t SET x = x || 'a' WHERE id % 2; COMMIT");
  Sql other(*node);
  STRCMP_EQUAL("200|760100\n", other.rows("SELECT count(*), sum(length(x)) FROM t").c_str());
  STRCMP_EQUAL("ok", other.value("PRAGMA integrity_check").c_str());
  node->checkpoint();
  STRCMP_EQUAL("200|760100\n", other.rows("SELECT count(*), sum(length(x)) FROM t").c_str());
  STRCMP_EQUAL("ok", other.value("PRAGMA integrity_check").c_str());
}

TEST(LargeTransaction, under_a_memory_limit_frames_that_outrun_the_checkpoints_are_spilled) {
  const MemoryLimit limit(64 << 20);
  node->databases().limits() = {};
  node->cluster().hold_durable(1);
  Sql sql(*node);
  for (int row = 0; row < 40; row++) sql.run("INSERT INTO t(x) VALUES(zeroblob(500000))");
  node->cluster().wait_idle();

  Database& database = node->database();
  CHECK(database.wal_size().pending_bytes > 19 << 20);
  {
    MutexLock lock(database.mutex());
    CHECK(database.wal().memory_bytes() < 7 << 20);
  }
  STRCMP_EQUAL("ok", Sql(*node).value("PRAGMA integrity_check").c_str());
}

TEST(LargeTransaction, a_reader_of_before_a_checkpoint_continues_with_the_frames) {
  Sql sql(*node);
  sql.run(kFill);
  Sql reader(*node);
  reader.run("BEGIN");
  const std::string before = dump(reader);
  node->checkpoint();
  sql.run("UPDATE t SET x = ''");
  node->checkpoint();
  CHECK(before == dump(reader));
  reader.run("COMMIT");
  STRCMP_EQUAL("0", reader.value("SELECT sum(length(x)) FROM t").c_str());
}

TEST(LargeTransaction, savepoints_and_rollback_undo_what_was_spilled) {
  Sql sql(*node);
  sql.run("BEGIN; INSERT INTO t VALUES(1000, 'kept'); SAVEPOINT s");
  sql.run(kFill);
  sql.run("ROLLBACK TO s");
  sql.run(kFill);
  sql.run("UPDATE t SET x = 'short'; ROLLBACK TO s; COMMIT");
  STRCMP_EQUAL("1000|kept\n", sql.rows("SELECT * FROM t").c_str());
  sql.run("BEGIN");
  sql.run(kFill);
  sql.run("ROLLBACK");
  STRCMP_EQUAL("1000|kept\n", sql.rows("SELECT * FROM t").c_str());
  STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
}

TEST(LargeTransaction, a_full_disk_ends_the_transaction_and_harms_nobody) {
  Sql sql(*node);
  sql.run("INSERT INTO t VALUES(1000, 'before'); BEGIN");
  faults.full = true;
  CHECK_EQUAL(SQLITE_FULL, sql.attempt(kFill));
  STRCMP_CONTAINS("cannot write a page of a large transaction", sql.message().c_str());
  CHECK_EQUAL(1, sqlite3_get_autocommit(sql.handle()));
  STRCMP_EQUAL("1000|before\n", sql.rows("SELECT * FROM t").c_str());
  sql.run("INSERT INTO t VALUES(1001, 'small')");
  faults.full = false;
  sql.run(kFill);
  STRCMP_EQUAL("202", sql.value("SELECT count(*) FROM t").c_str());
  STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
}

TEST(LargeTransaction, above_its_limit_a_transaction_fails_while_it_is_written) {
  Sql sql(*node, "app.db", "&max_transaction=1");
  sql.run("PRAGMA cache_size = 5; INSERT INTO t VALUES(1000, 'before'); BEGIN");
  CHECK_EQUAL(SQLITE_FULL, sql.attempt("INSERT INTO t VALUES(1, zeroblob(1200000))"));
  STRCMP_CONTAINS("more than 1 MB of pages, the limit set by max_transaction", sql.message().c_str());
  CHECK_EQUAL(1, sqlite3_get_autocommit(sql.handle()));
  STRCMP_EQUAL("1000|before\n", sql.rows("SELECT * FROM t").c_str());
  sql.run("INSERT INTO t VALUES(1, zeroblob(900000))");
  Sql other(*node, "app.db", "&max_transaction=2");
  other.run("INSERT INTO t VALUES(2, zeroblob(1200000))");
  for (const char* wrong : {"0", "-1", "1048577", "x", "1kg"}) {
    Sql refused("file:" + directory.path() + "/app.db?vfs=dqlite&max_transaction=" + wrong);
    CHECK_EQUAL(SQLITE_CANTOPEN, refused.open_result() & 0xff);
  }
}

TEST(LargeTransaction, A6_a_page_that_is_corrupted_before_the_commit_is_never_proposed) {
  Sql sql(*node);
  sql.run("BEGIN");
  sql.run(kFill);
  faults.corrupt = true;
  const size_t before = node->cluster().proposals();
  CHECK_EQUAL(SQLITE_IOERR, sql.attempt("COMMIT") & 0xff);
  STRCMP_CONTAINS("is corrupt in the spill file", sql.message().c_str());
  CHECK_EQUAL(before, node->cluster().proposals());
  faults.corrupt = false;
  STRCMP_EQUAL("0", sql.value("SELECT count(*) FROM t").c_str());
  sql.run(kFill);
}

TEST(LargeTransaction, A6_a_page_that_is_corrupted_after_the_commit_is_not_served_and_stops_the_node) {
  Sql sql(*node);
  Sql reader(*node);
  STRCMP_EQUAL("0", reader.value("SELECT count(*) FROM t").c_str());
  sql.run(kFill);
  faults.corrupt = true;
  CHECK_EQUAL(SQLITE_IOERR_READ, reader.attempt("SELECT sum(length(x)) FROM t"));
  STRCMP_CONTAINS("restart the node", reader.message().c_str());
  CHECK(comes_true([this] { return !node->cluster().difference().empty(); }));
  STRCMP_CONTAINS("restart the node", node->cluster().difference().c_str());
}

TEST(LargeTransaction, A6_a_checkpoint_does_not_write_a_corrupt_page) {
  Sql sql(*node);
  sql.run(kFill);
  sql.run("INSERT INTO t VALUES(1000, 'x')");
  const std::string path = directory.path() + "/app.db";
  const std::string before = file_content(path);
  faults.corrupt = true;
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
  const uint64_t index = node->cluster().durable_index();
  CHECK_TRUE(node->database().checkpoint(index, deadline).status().code() == Code::kCorrupt);
  CHECK(before == file_content(path));
  faults.corrupt = false;
  CHECK_TRUE(node->database().checkpoint(index, deadline).is_ok());
}

// Checkpoints of a table that is in the file, and is larger than the memory for old pages. That memory is 64 MB in a long run,
// and otherwise a quarter of it, because of a memory limit.
TEST_GROUP_BASE(LargeCheckpoint, TEST_GROUP_CppUTestGroupLargeTransaction) {
  static constexpr const char* kUpdateAll = "UPDATE t SET x = randomblob(1000000) WHERE id < 1000";

  const bool is_long = std::getenv("DQLITE_LONG") != nullptr;
  const MemoryLimit limit{is_long ? base::kAmpleMemory : base::kAmpleMemory / 4};
  const uint64_t row_count = is_long ? 70 : 18;
  const std::string row_count_text = std::to_string(row_count);

  void setup() override {
    CHECK(row_count * 1000000 > FileVersions::memory_limit());
    TEST_GROUP_CppUTestGroupLargeTransaction::setup();
    Sql sql(*node);
    sql.run(
        "PRAGMA cache_size = 2000; WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " +
        row_count_text + ") INSERT INTO t SELECT i, zeroblob(1000000) FROM n");
    node->checkpoint();
  }
  Result<DatabaseCheckpoint> checkpoint() {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
    return node->database().checkpoint(node->cluster().durable_index(), deadline);
  }
};

TEST(LargeCheckpoint, waits_for_a_reader_that_would_need_too_many_old_pages) {
  // The node's own request for a checkpoint of the setup may still be pending. If it is served as the INSERT
  // ends, an old page is kept for that statement, and then pinned by the reader.
  node->storage().checkpointer().stop();
  Sql sql(*node);
  sql.run("INSERT INTO t VALUES(1000, 'a frame')");
  Sql reader(*node);
  reader.run("BEGIN; SELECT count(*) FROM t");
  sql.run(kUpdateAll);
  CHECK_TRUE(checkpoint().status().code() == Code::kBusy);
  LONGS_EQUAL(0, node->database().versions().kept_bytes());
  reader.run("COMMIT");
  CHECK_TRUE(checkpoint().is_ok());
}

TEST(LargeCheckpoint, keeps_the_old_pages_on_the_disk_for_a_reader_that_does_not_end) {
  node->databases().limits().reader_timeout = {};
  Sql sql(*node);
  Sql reader(*node);
  reader.run("PRAGMA cache_size = 2; BEGIN");
  const std::string before = reader.value("SELECT sum(length(x)) FROM t");
  for (int round = 0; round < 2; round++) {
    sql.run(kUpdateAll);
    const Result<DatabaseCheckpoint> done = checkpoint();
    if (!done) FAIL(done.status().message().c_str());
    CHECK(node->database().versions().kept_bytes() <= FileVersions::memory_limit());
  }
  STRCMP_EQUAL(before.c_str(), reader.value("SELECT sum(length(x)) FROM t").c_str());
  STRCMP_EQUAL("ok", reader.value("PRAGMA integrity_check").c_str());
}

TEST(LargeCheckpoint, B3_does_not_wait_for_readers_that_began_after_it_was_refused) {
  node->storage().checkpointer().stop();
  Sql sql(*node);
  Sql first(*node);
  first.run("BEGIN; SELECT count(*) FROM t");
  sql.run(kUpdateAll);
  const uint64_t refused = node->database().committed().mark.index;
  CHECK_TRUE(checkpoint().status().code() == Code::kBusy);
  // A second reader begins before the first one ends, and commits continue.
  Sql second(*node);
  second.run("BEGIN; SELECT count(*) FROM t");
  sql.run("INSERT INTO t VALUES(1000, 'newer')");
  CHECK_TRUE(checkpoint().status().code() == Code::kBusy);
  first.run("COMMIT");
  Result<DatabaseCheckpoint> done = checkpoint();
  if (!done) FAIL(done.status().message().c_str());
  CHECK_EQUAL(refused, done->index);
  CHECK_EQUAL(refused, node->database().committed().file->record().index);
  STRCMP_EQUAL(row_count_text.c_str(), second.value("SELECT count(*) FROM t").c_str());
  // The later commits replace few pages, so this checkpoint need not wait for a reader.
  done = checkpoint();
  CHECK_TRUE(done.is_ok());
  CHECK_EQUAL(node->cluster().durable_index(), done->index);
  LONGS_EQUAL(0, node->database().wal_size().frames);
  STRCMP_EQUAL(row_count_text.c_str(), second.value("SELECT count(*) FROM t").c_str());
}

TEST(LargeCheckpoint, is_carried_out_in_steps_by_the_checkpoint_thread) {
  Sql sql(*node);
  Sql first(*node);
  first.run("BEGIN; SELECT count(*) FROM t");
  sql.run(kUpdateAll);
  CHECK_TRUE(checkpoint().status().code() == Code::kBusy);
  Sql second(*node);
  second.run("BEGIN; SELECT count(*) FROM t");
  sql.run("INSERT INTO t VALUES(1000, 'newer')");
  first.run("COMMIT");
  const uint64_t newest = node->database().committed().mark.index;
  CHECK(node->checkpoint().index >= newest);
  CHECK_EQUAL(newest, node->database().committed().file->record().index);
}

TEST(LargeCheckpoint, B2_does_not_wait_for_a_snapshot_that_is_being_sent) {
  Sql sql(*node);
  Result<std::unique_ptr<SnapshotReader>> reader = SnapshotReader::open(node->storage());
  CHECK_TRUE(reader.is_ok());
  Result<Bytes> before = (*reader)->read(0, (*reader)->size_bytes());
  CHECK_TRUE(before.is_ok());
  for (int round = 0; round < 2; round++) {
    sql.run(kUpdateAll);
    CHECK_TRUE(checkpoint().is_ok());
    CHECK(node->database().versions().kept_bytes() > 0);
    CHECK(node->database().versions().kept_bytes() <= FileVersions::memory_limit());
  }
  Result<Bytes> after = (*reader)->read(0, (*reader)->size_bytes());
  CHECK_TRUE(after.is_ok() && *before == *after);
  reader->reset();
  LONGS_EQUAL(0, node->database().versions().kept_bytes());
}

TEST(LargeTransaction, the_time_to_compare_its_pages_does_not_count_against_the_timeout) {
  constexpr int kTimeoutMs = 2000;
  Sql sql(*node, "app.db", "&timeout=" + std::to_string(kTimeoutMs));
  sql.run("BEGIN; PRAGMA cache_size = 5");
  sql.run("INSERT INTO t VALUES(1, zeroblob(100000))");  // takes one small entry
  const size_t proposals = node->cluster().proposals();
  node->cluster().pause();
  faults.next_read_ms = kTimeoutMs;

  std::future<int> code = std::async(std::launch::async, [&sql] { return sql.attempt("COMMIT"); });
  node->cluster().wait_proposed(proposals + 1);
  CHECK(code.wait_for(std::chrono::milliseconds(50)) == std::future_status::timeout);
  node->cluster().resume();
  CHECK_TRUE(code.get() == SQLITE_OK);
}

TEST(LargeTransaction, a_checkpoint_reserves_little_more_than_its_pages) {
  constexpr uint64_t kLarge = uint64_t{100} << 30;
  CHECK_COMPARE(checkpoint_space_for(kLarge), >, kLarge + kLarge / 64);
  CHECK_COMPARE(checkpoint_space_for(kLarge), <, kLarge + kLarge / 50);
  CHECK_EQUAL(8192U, checkpoint_space_for(4096));
}

TEST(LargeTransaction, a_truncation_reads_none_of_the_removed_pages) {
  Sql sql(*node);
  sql.run(kFill);
  sql.run("DELETE FROM t");
  node->checkpoint();
  corrupt_byte(directory.path() + "/app.db", 150 * 4096 + 9);

  sql.run("VACUUM");
  CHECK_EQUAL(2U, node->database().committed().mark.page_count);
  const TemporaryDirectory elsewhere;
  TestNode follower(elsewhere.path(), node->cluster().log());
  CHECK_EQUAL(node->database().committed().mark.checksum, follower.database().committed().mark.checksum);
}
