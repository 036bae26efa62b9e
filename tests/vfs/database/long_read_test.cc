// A reader keeps one state for a long time, or checkpoints fail, while the application updates the same pages
// again and again.

#include <filesystem>
#include <functional>

#include "tests/vfs/fixture.h"
#include "tests/vfs/forwarding_files.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

constexpr uint64_t kMb = 1 << 20;
constexpr int kUpdatedRows = 20;
constexpr const char* kUpdateAll = "UPDATE t SET n = n + 1, x = randomblob(100000)";  // 2 MB
constexpr int kUpdates = 24;
constexpr const char* kSum = "SELECT sum(n) || ' ' || sum(length(x)) FROM t";

std::string sum_after(int updates) {
  return std::to_string(kUpdatedRows * updates) + " " + std::to_string(kUpdatedRows * 100000);
}

// Counts the spill files of this process, which have no name.
int spill_files() {
  int count = 0;
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
    std::error_code gone;
    const std::string target = std::filesystem::read_symlink(entry, gone).string();
    count += target.find("/dqlite-node/spill-") != std::string::npos ? 1 : 0;
  }
  return count;
}

// Calls the test whenever the node checks that a file still has its name. A checkpoint does that when its
// pages are written.
class WatchedFiles final : public ForwardingFiles {
 public:
  std::function<void()> at_path_check = [] {};

  Result<FileInfo> path_info(const std::string& path) override {
    at_path_check();
    return ForwardingFiles::path_info(path);
  }
};

}  // namespace

TEST_GROUP(LongRead) {
  TemporaryDirectory directory;
  std::unique_ptr<TestNode> node;
  int updates = 0;

  void setup() override {
    node = std::make_unique<TestNode>(directory.path());
    Sql sql(*node);
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, n, x)");
    sql.run("WITH RECURSIVE k(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM k WHERE i < " +
            std::to_string(kUpdatedRows) + ") INSERT INTO t SELECT i, 0, randomblob(100000) FROM k");
    node->checkpoint();
  }
  void teardown() override {
    node.reset();
  }

  void begin(Sql & reader) {
    reader.run("PRAGMA cache_size = 2; BEGIN");
    CHECK_EQUAL(std::to_string(kUpdatedRows * updates), reader.value("SELECT sum(n) FROM t"));
  }
  void update(Sql & sql, int times) {
    for (int i = 0; i < times; i++) {
      sql.run(kUpdateAll);
      CHECK(node->database().wal_size().all_bytes < 40 * kMb);
      CHECK(node->database().versions().kept_bytes() < 16 * kMb);
    }
    updates += times;
  }
  DatabaseCheckpoint checkpoint_now() {
    return checkpoint_now(*node);
  }
  static DatabaseCheckpoint checkpoint_now(TestNode & of) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::minutes(1);
    Result<DatabaseCheckpoint> done = of.database().checkpoint(of.cluster().durable_index(), deadline);
    if (!done) FAIL(done.status().message().c_str());
    return *done;
  }
};

TEST(LongRead, V_A2_costs_the_pages_that_differ_and_not_all_that_is_written) {
  Sql sql(*node), reader(*node);
  begin(reader);
  update(sql, kUpdates);
  STRCMP_EQUAL(sum_after(0).c_str(), reader.value(kSum).c_str());
  node->checkpoint();
  STRCMP_EQUAL(sum_after(0).c_str(), reader.value(kSum).c_str());
  reader.run("COMMIT");
  STRCMP_EQUAL(sum_after(kUpdates).c_str(), reader.value(kSum).c_str());
}

TEST(LongRead, V_A2_readers_of_different_ages_see_their_own_states) {
  node->storage().checkpointer().stop();
  std::vector<std::unique_ptr<Sql>> readers;
  Sql sql(*node);
  for (int i = 0; i < 4; i++) {
    readers.push_back(std::make_unique<Sql>(*node));
    begin(*readers.back());
    for (int k = 0; k < 5; k++) {
      update(sql, 1);
      checkpoint_now();
    }
  }
  for (int i = 0; i < 4; i++) {
    STRCMP_EQUAL(sum_after(5 * i).c_str(), readers[static_cast<size_t>(i)]->value(kSum).c_str());
  }
  readers.erase(readers.begin() + 1);
  for (int k = 0; k < 3; k++) {
    update(sql, 1);
    checkpoint_now();
  }
  STRCMP_EQUAL(sum_after(0).c_str(), readers[0]->value(kSum).c_str());
  STRCMP_EQUAL(sum_after(10).c_str(), readers[1]->value(kSum).c_str());
  readers.clear();
  sql.run(kUpdateAll);
  checkpoint_now();
  checkpoint_now();
  LONGS_EQUAL(0, node->database().versions().kept_bytes());
  LONGS_EQUAL(0, node->database().wal_size().all_bytes);
}

TEST(LongRead, V_A2_who_begins_while_a_checkpoint_ends_sees_no_page_of_the_next_one) {
  TemporaryDirectory elsewhere;
  WatchedFiles files;
  TestNode watched(elsewhere.path(), {}, {}, files);
  watched.storage().checkpointer().stop();
  Sql sql(watched), oldest(watched), reader(watched);
  sql.run("CREATE TABLE a(x); CREATE TABLE b(x); INSERT INTO a VALUES('one'); INSERT INTO b VALUES('one')");
  checkpoint_now(watched);
  oldest.run("BEGIN");
  STRCMP_EQUAL("one", oldest.value("SELECT x FROM b").c_str());
  sql.run("UPDATE a SET x = 'two'");
  checkpoint_now(watched);  // keeps the old page of `a` for the oldest reader

  sql.run("UPDATE b SET x = 'two'");
  DatabaseFile& file = watched.database().versions().file();
  const uint64_t index = file.record().index;
  bool has_begun = false;
  files.at_path_check = [&] {
    if (has_begun || file.record().index == index) return;
    has_begun = true;
    reader.run("BEGIN");
    STRCMP_EQUAL("two", reader.value("SELECT x FROM b").c_str());
  };
  checkpoint_now(watched);
  files.at_path_check = [] {};
  CHECK_TRUE(has_begun);

  sql.run("UPDATE a SET x = 'three'");
  checkpoint_now(watched);
  STRCMP_EQUAL("two", reader.value("SELECT x FROM a").c_str());
  STRCMP_EQUAL("one", oldest.value("SELECT x FROM a").c_str());
}

TEST(LongRead, a_select_continues_after_a_commit_of_its_own_connection) {
  node->storage().checkpointer().stop();
  Sql sql(*node), writer(*node);
  sql.run("PRAGMA cache_size = 2");
  sqlite3_stmt* select = nullptr;
  sqlite3_prepare_v2(sql.handle(), "SELECT n, length(x) FROM t ORDER BY id", -1, &select, nullptr);
  CHECK_EQUAL(SQLITE_ROW, sqlite3_step(select));
  sql.run("UPDATE t SET n = 7 WHERE id > 1");
  for (int i = 0; i < kUpdates / 2; i++) writer.run(kUpdateAll);
  checkpoint_now();
  int rows = 1;
  for (; sqlite3_step(select) == SQLITE_ROW; rows++) {
    CHECK_EQUAL(7, sqlite3_column_int(select, 0));
    CHECK_EQUAL(100000, sqlite3_column_int(select, 1));
  }
  CHECK_EQUAL(kUpdatedRows, rows);
  CHECK_EQUAL(SQLITE_OK, sqlite3_finalize(select));
}

TEST(LongRead, without_checkpoints_the_same_pages_take_their_room_once) {
  node->storage().checkpointer().stop();
  Sql sql(*node);
  update(sql, kUpdates);
  CHECK(node->database().wal_size().pending_bytes < 40 * kMb);
  STRCMP_EQUAL(sum_after(kUpdates).c_str(), Sql(*node).value(kSum).c_str());
  checkpoint_now();
  LONGS_EQUAL(0, node->database().wal_size().pending_bytes);
  STRCMP_EQUAL(sum_after(kUpdates).c_str(), Sql(stock_uri(*node)).value(kSum).c_str());
}

TEST(LongRead, frames_that_no_checkpoint_can_take_go_to_a_file_beyond_some_mb) {
  node->storage().checkpointer().stop();
  Sql stock(stock_uri(*node));
  stock.run("BEGIN");
  stock.value(kSum);
  Sql sql(*node);
  for (int i = 1; i <= 9; i++) {
    sql.run("INSERT INTO t SELECT id + " + std::to_string(100 * i) +
            ", 0, randomblob(400000) FROM t WHERE id <= 20");
  }
  CHECK_EQUAL(0, spill_files());
  const auto now = std::chrono::steady_clock::now();
  CHECK_TRUE(node->database().checkpoint(node->cluster().durable_index(), now).status().code() ==
             Code::kBusy);
  CHECK_EQUAL(1, spill_files());
  STRCMP_CONTAINS("checkpoints of app.db have been blocked for 6",
                  node->database().long_wait(now + std::chrono::seconds(65)).c_str());
  Sql reader(*node);
  STRCMP_EQUAL("72000000", reader.value("SELECT sum(length(x)) FROM t WHERE id > 100").c_str());
  STRCMP_EQUAL("ok", reader.value("PRAGMA integrity_check").c_str());
  stock.run("COMMIT");
  checkpoint_now();
  CHECK_EQUAL(0, spill_files());
  STRCMP_EQUAL("", node->database().long_wait(now + std::chrono::seconds(65)).c_str());
}

TEST(LongRead, V_A2_is_named_with_its_database_and_its_time) {
  Sql sql(*node), reader(*node);
  begin(reader);
  const auto later = std::chrono::steady_clock::now() + std::chrono::seconds(75);
  sql.run(kUpdateAll);
  STRCMP_EQUAL("", node->database().long_wait(later).c_str());  // no checkpoint has waited for it yet
  node->checkpoint();
  STRCMP_EQUAL("", node->database().long_wait(std::chrono::steady_clock::now()).c_str());
  const std::string warning = node->database().long_wait(later);
  STRCMP_CONTAINS("a read transaction in this process has been open for more than 7", warning.c_str());
  STRCMP_CONTAINS("old pages of app.db", warning.c_str());
  reader.run("COMMIT");
  STRCMP_EQUAL("", node->database().long_wait(later).c_str());
}
