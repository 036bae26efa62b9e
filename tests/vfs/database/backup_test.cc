// Backups: plain files of what is committed, while commits and checkpoints continue.

#include "vfs/database/backup.h"

#include <fcntl.h>

#include <filesystem>
#include <thread>

#include "codec/page.h"
#include "tests/lib/fault_file_system.h"
#include "tests/vfs/fixture.h"
#include "tests/vfs/spill_faults.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(Backup) {
  TemporaryDirectory directory;
  TemporaryDirectory target;
  std::string path = target.path() + "/copy.db";

  uint64_t back_up(TestNode & node, const std::string& name = "app.db") {
    Result<uint64_t> index = write_backup(posix_files(), node.database(name), path, {});
    if (!index) FAIL(index.status().message().c_str());
    return *index;
  }
  std::string refusal(TestNode & node) {
    Result<uint64_t> index = write_backup(posix_files(), node.database(), path, {});
    CHECK_FALSE(index.is_ok());
    return index.status().message();
  }

  // Creates a database that is larger than the memory for old pages.
  static void fill_beyond_memory(Sql & sql) {
    sql.run("PRAGMA page_size = 65536; CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
    sql.run("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < " +
            std::to_string(FileVersions::kMemoryLimit / 65536 + 10) +
            ") INSERT INTO t(x) SELECT zeroblob(60000) FROM n");
  }
  // Runs `meanwhile` before the backup reads its first page.
  Status back_up_during(TestNode & node, const std::function<void()>& meanwhile) {
    bool has_run = false;
    return write_backup(posix_files(), node.database(), path,
                        [&] {
                          if (!std::exchange(has_run, true)) meanwhile();
                          return false;
                        })
        .status();
  }

  bool leaves_nothing() {
    return std::filesystem::is_empty(target.path());
  }

  void check_copy(const std::string& expected) {
    Sql stock(path);
    STRCMP_EQUAL("ok", stock.value("PRAGMA integrity_check").c_str());
    STRCMP_EQUAL(expected.c_str(), dump(stock).c_str());
    STRCMP_EQUAL("delete", stock.value("PRAGMA journal_mode").c_str());
    STRCMP_EQUAL("wal", stock.value("PRAGMA journal_mode = wal").c_str());
    stock.run("CREATE TABLE one_more(x)");
  }
};

TEST(Backup, holds_what_is_committed_in_the_file_and_above_it) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x); CREATE INDEX tx ON t(x)");
  for (int i = 0; i < 50; i++) sql.run("INSERT INTO t(x) VALUES(randomblob(1000))");
  node.checkpoint();
  sql.run("UPDATE t SET x = randomblob(500) WHERE id % 3 = 0; DELETE FROM t WHERE id % 7 = 0");
  CHECK_EQUAL(node.database().committed().mark.index, back_up(node));
  CHECK_FALSE(std::filesystem::exists(path + ".part"));
  check_copy(dump(sql));
}

TEST(Backup, is_the_file_that_a_checkpoint_of_the_same_state_leaves) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x)");
  for (int i = 0; i < 20; i++) sql.run("INSERT INTO t VALUES(randomblob(3000))");
  back_up(node);
  node.checkpoint();
  CHECK(file_content(directory.path() + "/app.db") == file_content(path));
}

TEST(Backup, leaves_out_pages_that_were_cut_off) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x)");
  for (int i = 0; i < 40; i++) sql.run("INSERT INTO t VALUES(randomblob(3000))");
  node.checkpoint();
  sql.run("DELETE FROM t WHERE rowid > 5; VACUUM");
  sql.run("INSERT INTO t VALUES(randomblob(30000))");
  back_up(node);
  check_copy(dump(sql));
}

TEST(Backup, of_a_database_that_nobody_wrote_to_is_empty) {
  TestNode node(directory.path());
  Sql sql(node);
  CHECK_EQUAL(0U, back_up(node));
  Sql stock(path);
  STRCMP_EQUAL("0", stock.value("SELECT count(*) FROM sqlite_schema").c_str());
}

TEST(Backup, an_open_transaction_is_not_in_it) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(1)");
  sql.run("BEGIN; INSERT INTO t VALUES(2)");
  back_up(node);
  Sql stock(path);
  STRCMP_EQUAL("1", stock.value("SELECT count(*) FROM t").c_str());
}

TEST(Backup, a_checkpoint_that_overwrites_pages_keeps_them_until_the_backup_ends) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  for (int i = 0; i < 400; i++) sql.run("INSERT INTO t(x) VALUES(randomblob(3000))");
  node.checkpoint();
  sql.run("UPDATE t SET x = 'above the file' WHERE id < 3");
  const std::string before = dump(sql);
  int pauses = 0;
  Result<uint64_t> index = write_backup(posix_files(), node.database(), path, [&] {
    // At the first pause nothing has been read, and later some of the pages.
    pauses++;
    sql.run("UPDATE t SET x = randomblob(3000) WHERE id % 5 = " + std::to_string(pauses % 5));
    if (pauses == 3) sql.run("DELETE FROM t WHERE id > 300; VACUUM");
    node.checkpoint();
    CHECK_EQUAL(0U, node.database().wal_size().frames);
    return false;
  });
  if (!index) FAIL(index.status().message().c_str());
  CHECK(pauses > 2);
  CHECK_EQUAL(0U, node.database().versions().kept_bytes());
  check_copy(before);
}

TEST(Backup, C7_a_target_that_hangs_keeps_no_checkpoint_waiting_and_costs_bounded_memory) {
  TestNode node(directory.path());
  Sql sql(node);
  fill_beyond_memory(sql);
  node.checkpoint();
  const Status ended = back_up_during(node, [&] {
    sql.run("UPDATE t SET x = x || 'a'");
    node.checkpoint();
    CHECK_EQUAL(0U, node.database().wal_size().frames);
    CHECK(node.database().versions().kept_bytes() <= FileVersions::kMemoryLimit);
  });
  STRCMP_EQUAL("", ended.message().c_str());
  STRCMP_EQUAL("60000", Sql(path).value("SELECT max(length(x)) FROM t").c_str());
}

TEST(Backup, under_writes_on_a_nearly_full_disk_fails_and_lets_the_checkpoint_succeed) {
  SpillFaults faults;
  FaultySpills files(faults);
  TestNode node(directory.path(), {}, {}, files);
  node.storage().checkpointer().stop();
  const auto checkpoint = [&] {
    return node.database()
        .checkpoint(node.cluster().durable_index(), Clock::now() + std::chrono::seconds(60))
        .status();
  };
  Sql sql(node);
  fill_beyond_memory(sql);
  CHECK(checkpoint().is_ok());
  const Status ended = back_up_during(node, [&] {
    sql.run("UPDATE t SET x = x || 'a'");
    faults.full = true;
    STRCMP_EQUAL("", checkpoint().message().c_str());
    CHECK_FALSE(node.database().file_lags());
  });
  CHECK(ended.code() == Code::kFull);
  STRCMP_CONTAINS("no space for the pages that were overwritten", ended.message().c_str());
  CHECK(leaves_nothing());
}

TEST(Backup, that_takes_no_space_of_the_node_survives_its_full_disk) {
  SpillFaults faults;
  FaultySpills files(faults);
  TestNode node(directory.path(), {}, {}, files);
  Sql sql(node);
  sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(100000))");
  node.checkpoint();
  node.storage().checkpointer().stop();
  const std::string before = dump(sql);
  const Status ended = back_up_during(node, [&] {
    sql.run("UPDATE t SET x = randomblob(100000)");
    faults.full = true;
    faults.journals_full = true;
    (void)node.database().checkpoint(node.cluster().durable_index(), Clock::now() + std::chrono::seconds(60));
  });
  CHECK(ended.is_ok());
  check_copy(before);
}

TEST(Backup, A6_a_corrupt_page_that_a_checkpoint_overwrites_fails_the_backup_and_not_the_checkpoint) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(100000))");
  node.checkpoint();
  const Status ended = back_up_during(node, [&] {
    sql.run("UPDATE t SET x = randomblob(100000)");
    corrupt_byte(directory.path() + "/app.db", 4096 * 10 + 17);
    node.checkpoint();
    CHECK_FALSE(node.database().file_lags());
  });
  STRCMP_CONTAINS("page 11 of ", ended.message().c_str());
  CHECK(leaves_nothing());
}

TEST(Backup, taken_while_others_write_and_checkpoint_is_always_one_state) {
  TestNode node(directory.path());
  Sql setup(node);
  setup.run("CREATE TABLE a(id INTEGER PRIMARY KEY, x, pad); CREATE TABLE b(id INTEGER PRIMARY KEY, x, pad)");
  for (int i = 0; i < 100; i++) {
    setup.run(
        "BEGIN; INSERT INTO a(x, pad) VALUES(0, randomblob(2000)); "
        "INSERT INTO b(x, pad) VALUES(0, randomblob(2000)); COMMIT");
  }
  std::atomic<bool> stop{false};
  std::atomic<bool> failed{false};
  std::thread writer([&] {
    Sql sql(node);
    sql.busy_timeout(5000);
    for (int i = 0; !stop; i++) {
      const std::string id = std::to_string(1 + i * 37 % 100);
      const std::string other = std::to_string(1 + i * 53 % 100);
      if (sql.attempt("BEGIN IMMEDIATE; UPDATE a SET x = x + 1, pad = randomblob(2000) WHERE id = " + id +
                      "; UPDATE b SET x = x - 1, pad = randomblob(2000) WHERE id = " + other + "; COMMIT") !=
          SQLITE_OK) {
        failed = true;
      }
    }
  });
  std::thread checkpoints([&] {
    while (!stop) {
      if (!node.storage().checkpointer().checkpoint_cluster(std::chrono::steady_clock::now() +
                                                            std::chrono::seconds(20)))
        failed = true;
    }
  });
  for (int i = 0; i < 20; i++) {
    const std::string each = path + std::to_string(i);
    Result<uint64_t> index = write_backup(posix_files(), node.database(), each, {});
    if (!index) {
      failed = true;
      break;
    }
    Sql stock(each);
    if (stock.value("PRAGMA integrity_check") != "ok") failed = true;
    if (stock.value("SELECT (SELECT sum(x) FROM a) + (SELECT sum(x) FROM b)") != "0") failed = true;
  }
  stop = true;
  writer.join();
  checkpoints.join();
  CHECK_FALSE(failed);
}

TEST(Backup, replaces_nothing) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x)");
  for (const char* suffix : {"", ".part", "-journal", "-wal"}) {
    {
      Sql other(path + suffix);
      other.run("CREATE TABLE theirs(x)");
    }
    const std::string before = file_content(path + suffix);
    STRCMP_CONTAINS((path + suffix + " already exists").c_str(), refusal(node).c_str());
    CHECK(before == file_content(path + suffix));
    std::filesystem::remove(path + suffix);
    CHECK(leaves_nothing());
  }
}

TEST(Backup, a_file_that_appears_meanwhile_stays) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x)");
  Result<uint64_t> index = write_backup(posix_files(), node.database(), path, [&] {
    if (!std::filesystem::exists(path)) {
      Sql other(path);
      other.run("CREATE TABLE theirs(x)");
    }
    return false;
  });
  CHECK(index.status().code() == Code::kRefused);
  CHECK_FALSE(std::filesystem::exists(path + ".part"));
  Sql other(path);
  STRCMP_EQUAL("theirs", other.value("SELECT name FROM sqlite_schema").c_str());
}

TEST(Backup, that_is_interrupted_leaves_nothing) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(1000000))");
  int left = 3;
  Result<uint64_t> index = write_backup(posix_files(), node.database(), path, [&] { return --left <= 0; });
  STRCMP_EQUAL("interrupted", index.status().message().c_str());
  CHECK(leaves_nothing());
}

TEST(Backup, A6_a_corrupt_page_does_not_get_into_it) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(100000))");
  node.checkpoint();
  corrupt_byte(directory.path() + "/app.db", 4096 * 10 + 17);
  STRCMP_CONTAINS("page 11 of ", refusal(node).c_str());
  CHECK(leaves_nothing());
}

TEST(Backup, ends_when_the_whole_copy_is_replaced) {
  TestNode node(directory.path());
  Sql sql(node);
  sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(1000000))");
  node.checkpoint();
  int pauses = 0;
  Result<uint64_t> index = write_backup(posix_files(), node.database(), path, [&] {
    if (pauses++ != 2) return false;
    // A newer copy replaces the database. Its pages are the same, except page 1.
    CheckpointRecord next = node.database().versions().file().record();
    next.index++;
    auto copy = std::make_shared<std::string>(file_content(directory.path() + "/app.db"));
    return !node.database().replace(
        next,
        [copy, next](uint32_t number, std::span<uint8_t> out) {
          std::copy_n(copy->begin() + static_cast<long>(number - 1) * next.page_size, out.size(),
                      out.begin());
          if (number == 1) codec::make_canonical_page1(out);
          return Status::ok();
        },
        std::chrono::steady_clock::now() + std::chrono::seconds(5));
  });
  CHECK(index.status().code() == Code::kBusy);
  STRCMP_CONTAINS("was replaced by a newer one while it was being read", index.status().message().c_str());
  CHECK(leaves_nothing());
}

// --- disks that fail ---

TEST_GROUP(BackupFaults) {
  TemporaryDirectory directory;
  TestNode node{directory.path()};
  FaultDisk disk{7};
  const std::string path = "/backup/copy.db";

  void setup() override {
    Sql sql(node);
    sql.run("CREATE TABLE t(x); INSERT INTO t VALUES(randomblob(30000))");
    node.checkpoint();
    sql.run("INSERT INTO t VALUES(randomblob(5000))");
  }
  Result<uint64_t> back_up() {
    FaultFiles files(disk);
    return write_backup(files, node.database(), path, {});
  }
  std::string whole_backup() {
    FaultDisk good;
    FaultFiles files(good);
    CHECK(write_backup(files, node.database(), path, {}).is_ok());
    Bytes bytes = good.content(path);
    return {bytes.begin(), bytes.end()};
  }
};

TEST(BackupFaults, a_full_disk_or_an_error_at_any_call_leaves_nothing) {
  bool was_full = false;
  for (Code fault : {Code::kFull, Code::kIo}) {
    for (uint64_t call = 1;; call++) {
      disk.fail_call(call, fault);
      Result<uint64_t> index = back_up();
      const bool was_reached = disk.recent_calls() >= call;
      disk.forgive();
      if (index) {
        disk.drop_file(path);
        if (!was_reached) break;
        continue;
      }
      CHECK(index.status().code() == (fault == Code::kFull ? Code::kFull : Code::kRefused));
      was_full = was_full || fault == Code::kFull;
      STRCMP_CONTAINS(path.c_str(), index.status().message().c_str());
      CHECK(disk.files().empty());
    }
  }
  CHECK(was_full);
}

TEST(BackupFaults, B12_a_machine_that_stops_at_any_call_leaves_no_half_file_under_the_name) {
  const std::string whole = whole_backup();
  bool was_whole = false;
  for (uint64_t call = 1;; call++) {
    disk.reset(call);
    disk.crash_at(call);
    Result<uint64_t> index = back_up();
    const bool was_stopped = disk.is_off();
    disk.power_loss();
    std::optional<Bytes> found = disk.content_if_any(path);
    if (found) CHECK(std::string(found->begin(), found->end()) == whole);
    was_whole = was_whole || found.has_value();
    if (index) CHECK(found.has_value());
    if (!was_stopped) break;
  }
  CHECK(was_whole);
}

TEST(BackupFaults, a_directory_that_cannot_be_synced_keeps_its_backup) {
  struct Unsyncable : FaultFiles {
    using FaultFiles::FaultFiles;
    Code code = Code::kUnsupported;
    Status sync_directory(const std::string&) override { return {code, "not here"}; }
  };
  const std::string whole = whole_backup();
  for (Code code : {Code::kUnsupported, Code::kRefused, Code::kIo}) {
    disk.reset(1);
    Unsyncable files(disk);
    files.code = code;
    const Status written = write_backup(files, node.database(), path, {}).status();
    CHECK_EQUAL(code != Code::kIo, written.is_ok());
    CHECK_EQUAL(code != Code::kIo, disk.content_if_any(path).has_value());
  }
}
