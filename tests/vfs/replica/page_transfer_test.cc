// A node fetches the pages in which it differs from another member, for a snapshot or for a repair.

#include "vfs/replica/page_transfer.h"

#include <sys/stat.h>

#include <atomic>
#include <filesystem>
#include <memory>
#include <thread>

#include "codec/page.h"
#include "tests/lib/fault_file_system.h"
#include "tests/lib/sanitizers.h"
#include "tests/vfs/forwarding_files.h"
#include "tests/vfs/replica/tenants.h"
#include "vfs/replica/repairer.h"
#include "vfs/replica/responder.h"
#include "vfs/replica/resync.h"

namespace dqlite::vfs::test {
namespace {

constexpr uint64_t kTransferPageSize = 1024;
// A sanitizer makes the crash tests many times slower, so they try fewer calls.
#if defined(DQLITE_THREAD_SANITIZER) || defined(DQLITE_ADDRESS_SANITIZER)
constexpr uint64_t kTransferCallStep = 7;
#else
constexpr uint64_t kTransferCallStep = 1;
#endif

class MeteredFiles final : public ForwardingFiles {
 public:
  Result<std::shared_ptr<DataFile>> open(const std::string& path, bool create) override {
    return metered(ForwardingFiles::open(path, create));
  }
  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override {
    return metered(ForwardingFiles::open_database(path, create));
  }
  Result<uint64_t> free_bytes(const std::string&) override {
    return free - std::min<uint64_t>(free, compression == 0 ? 0 : written / compression);
  }
  bool may_compress(const std::string&) override { return compression != 0; }

  std::atomic<uint64_t> written{0};
  std::atomic<uint64_t> free{UINT64_MAX};
  std::atomic<uint64_t> compression{0};  // unless 0, this many written bytes take one of the free space

 private:
  class File final : public ForwardingFile {
   public:
    File(std::shared_ptr<DataFile> below, std::atomic<uint64_t>& written)
        : ForwardingFile(std::move(below)), written_(written) {}
    Status write(uint64_t offset, ByteView bytes) override {
      written_ += bytes.size();
      return ForwardingFile::write(offset, bytes);
    }

   private:
    std::atomic<uint64_t>& written_;
  };

  Result<std::shared_ptr<DataFile>> metered(Result<std::shared_ptr<DataFile>> opened) {
    if (!opened.is_ok()) return opened;
    return std::shared_ptr<DataFile>(std::make_shared<File>(std::move(*opened), written));
  }
};

Status reopen_unusable(DatabaseSet& databases, const std::vector<SharedDatabase>& unusable) {
  for (const SharedDatabase& database : unusable) (void)databases.reopen(*database, Members::kSeveral);
  return Status::ok();
}

std::unique_ptr<TestNode> start_receiver(const std::string& directory, Files& files) {
  return std::make_unique<TestNode>(directory, std::vector<LogEntry>(), TransactionLimits(), files, 0,
                                    test_timings(), reopen_unusable);
}

// Each row takes one page.
void add_page_rows(TestNode& node, const std::string& name, int count) {
  Sql(node, name)
      .run(
          "PRAGMA page_size=1024; CREATE TABLE IF NOT EXISTS t(id INTEGER PRIMARY KEY, x);"
          "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT " +
          std::to_string(count) + ") INSERT INTO t(x) SELECT randomblob(900) FROM n");
}

void check_succeeded(const Status& status) {
  if (!status.is_ok()) FAIL(status.message().c_str());
}

void wait_for_transfer(const std::function<bool()>& condition) {
  const Deadline deadline = Clock::now() + std::chrono::minutes(2);
  while (!condition()) {
    CHECK(Clock::now() < deadline);
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
}

void wait_until_available(TestNode& node) {
  wait_for_transfer([&node] { return !node.database().is_quarantined(); });
}

void check_same_databases(TestNode& sender, TestNode& receiver) {
  LONGS_EQUAL(sender.databases().all().size(), receiver.databases().all().size());
  for (const SharedDatabase& original : sender.databases().all()) {
    Database& copy = receiver.database(original->name());
    const CopyFinding finding = verify_copy(copy, {});
    check_succeeded(finding.status);
    CHECK(finding.database == original->id());
    CHECK(finding.found == original->committed().mark.checksum);
    CHECK(copy.committed().file->record().index == original->committed().mark.index);
  }
}

size_t staged_file_count(Files& files, const TestNode& node) {
  const std::vector<std::string> names = *files.list(node.directory() + "/dqlite-node");
  return static_cast<size_t>(
      std::ranges::count_if(names, [](const std::string& name) { return name.starts_with("incoming-"); }));
}

}  // namespace

TEST_GROUP(PageTransfer) {
  static constexpr int kRows = 3000;
  static constexpr uint64_t kBytes = kRows * kTransferPageSize;

  TemporaryDirectory sender_directory;
  TemporaryDirectory receiver_directory;
  TestNode sender{sender_directory.path()};
  MeteredFiles files;
  std::unique_ptr<TestNode> receiver = start_receiver(receiver_directory.path(), files);

  void setup() override {
    add_page_rows(sender, "app.db", kRows);
    sender.checkpoint();
  }
  void restart() {
    receiver.reset();
    receiver = start_receiver(receiver_directory.path(), files);
  }
  void forget_counts() {
    files.written = 0;
    receiver->cluster().answer_bytes = 0;
  }
  void transfer() {
    forget_counts();
    check_succeeded(fetch_snapshot(*receiver, sender));
    check_same_databases(sender, *receiver);
    LONGS_EQUAL(0, staged_file_count(files, *receiver));
  }
  [[nodiscard]] uint64_t sent() const {
    return receiver->cluster().answer_bytes;
  }
  // Returns the path of the copy.
  std::string copy_plain_file() {
    std::string path = receiver->directory() + "/app.db";
    std::filesystem::copy_file(sender.directory() + "/app.db", path);
    return path;
  }
  void fail_after_half() const {
    receiver->cluster().at_answer([this](const Question&, Result<Bytes>& answer) {
      if (sent() > kBytes / 2) answer = Status(Code::kTimeout, "the link is down");
    });
  }
};

TEST(PageTransfer, a_new_member_gets_and_writes_each_database_once) {
  add_page_rows(sender, "second.db", kRows);
  transfer();
  CHECK(sent() < 2 * kBytes * 21 / 20);
  CHECK(files.written < 2 * kBytes * 21 / 20);

  sender.checkpoint();
  CHECK(file_content(sender.directory() + "/second.db") ==
        file_content(receiver->directory() + "/second.db"));
  LONGS_EQUAL(SQLITE_BUSY, Sql(stock_uri(*receiver, "second.db")).attempt("DELETE FROM t"));
}

TEST(PageTransfer, one_percent_of_changes_costs_little_more) {
  transfer();
  Sql(sender).run("UPDATE t SET x = randomblob(900) WHERE id % 100 = 0");
  files.free = kBytes * 6 / 100;  // each of these small pages takes a block of the staged file
  transfer();
  CHECK(sent() < kBytes / 50);
  CHECK(files.written < kBytes / 20);
}

TEST(PageTransfer, equal_ranges_and_equal_databases_cost_no_page_hashes) {
  add_page_rows(sender, "second.db", kRows);
  transfer();
  add_page_rows(sender, "app.db", 1);
  transfer();
  CHECK(sent() < 12 * kTransferPageSize);
}

TEST(PageTransfer, a_database_shrinks_and_gets_pages_of_zeros) {
  transfer();
  Sql(sender).run("PRAGMA secure_delete=ON; DELETE FROM t WHERE id > 100");
  transfer();
  CHECK(sent() < kBytes / 10);

  Sql(sender).run("VACUUM");
  transfer();
}

TEST(PageTransfer, the_sender_continues_to_write) {
  Sql sql(sender);
  const std::string before = dump(sql);
  int changes = 0;
  receiver->cluster().at_answer([&](const Question&, Result<Bytes>&) {
    if (++changes > 4) return;
    sql.run("UPDATE t SET x = randomblob(900) WHERE id % 7 = " + std::to_string(changes) +
            "; DELETE FROM t WHERE id > 2500; VACUUM");
    sender.checkpoint();
  });
  check_succeeded(fetch_snapshot(*receiver, sender));

  Sql copy(*receiver);
  CHECK(before == dump(copy));
  check_succeeded(verify_copy(receiver->database(), {}).status);
}

TEST(PageTransfer, a_name_is_dropped_and_used_again) {
  add_page_rows(sender, "gone.db", 5);
  transfer();
  drop_and_wait(sender, "gone.db");
  drop_and_wait(sender, "app.db");
  add_page_rows(sender, "app.db", 7);
  transfer();
  CHECK_FALSE(std::filesystem::exists(receiver->directory() + "/gone.db"));
}

TEST(PageTransfer, a_reader_of_the_empty_file_sees_the_rows) {
  Sql replicated(*receiver);
  Sql stock(stock_uri(*receiver));
  STRCMP_EQUAL("0", stock.value("SELECT count(*) FROM sqlite_schema").c_str());
  transfer();
  STRCMP_EQUAL("3000", stock.value("SELECT count(*) FROM t").c_str());
}

TEST(PageTransfer, an_interrupted_transfer_resumes_after_a_restart) {
  fail_after_half();
  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kTimeout);

  // Some of the staged pages become outdated, corrupt or zeros.
  Sql(sender).run("PRAGMA secure_delete=ON; DELETE FROM t WHERE id BETWEEN 10 AND 30");
  corrupt_byte(receiver->databases().staging().path_of(sender.database().id()),
               100 * kTransferPageSize + 500);
  restart();
  transfer();
  CHECK(sent() < kBytes * 11 / 20);
}

TEST(PageTransfer, unneeded_staged_pages_are_discarded) {
  fail_after_half();
  CHECK_FALSE(fetch_snapshot(*receiver, sender).is_ok());
  LONGS_EQUAL(1, staged_file_count(files, *receiver));

  // The request outlasts a repair that is running.
  StagingArea::Lock repair;
  while (repair == nullptr) repair = receiver->databases().staging().try_lock();
  check_succeeded(discard_kept_stream(receiver->storage()));
  repair.reset();
  wait_for_transfer([this] { return staged_file_count(files, *receiver) == 0; });
}

TEST(PageTransfer, a_shortage_of_space_is_reported_before_any_page_is_sent) {
  files.free = kBytes / 2;
  const Status refused = fetch_snapshot(*receiver, sender);
  CHECK(refused.code() == Code::kFull);
  STRCMP_CONTAINS("needs 3 MB; free at least 2 MB", refused.message().c_str());
  CHECK(sent() < kBytes / 50);
  LONGS_EQUAL(0, staged_file_count(files, *receiver));
}

TEST(PageTransfer, a_database_that_shrinks_needs_no_space_for_the_truncated_pages) {
  transfer();
  Sql(sender).run("DELETE FROM t WHERE id > 10; VACUUM");
  files.free = kBytes / 10;
  transfer();
  CHECK(files.written < kBytes / 10);
}

TEST(PageTransfer, pages_that_compress_are_installed_in_less_than_the_estimated_space) {
  transfer();
  Sql(sender).run("UPDATE t SET x = randomblob(900)");
  files.compression = 10;
  files.free = kBytes / 2;
  transfer();
}

TEST(PageTransfer, pages_that_do_not_compress_are_not_installed_without_the_space) {
  transfer();
  Sql(sender).run("UPDATE t SET x = randomblob(900)");
  forget_counts();
  files.compression = 1;
  files.free = kBytes * 3 / 2;
  for (int attempt = 0; attempt < 2; attempt++)
    CHECK(fetch_snapshot(*receiver, sender).code() == Code::kFull);
  CHECK_FALSE(receiver->database().is_quarantined());

  files.free = kBytes * 3;
  transfer();
  CHECK(sent() < kBytes / 50);
}

TEST(PageTransfer, pages_of_an_earlier_attempt_are_not_assumed_to_compress) {
  transfer();
  Sql(sender).run("UPDATE t SET x = randomblob(900)");
  forget_counts();
  files.compression = 1;
  files.free = kBytes * 3 / 2;
  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kFull);

  restart();
  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kFull);
  CHECK_FALSE(receiver->database().is_quarantined());
}

TEST(PageTransfer, pages_that_compress_are_installed_after_a_late_interruption) {
  transfer();
  Sql(sender).run("UPDATE t SET x = randomblob(900)");
  forget_counts();
  files.compression = 10;
  files.free = kBytes / 2;
  receiver->cluster().at_answer([this](const Question&, Result<Bytes>& answer) {
    if (sent() > kBytes * 9 / 10) answer = Status(Code::kTimeout, "the link is down");
  });
  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kTimeout);

  restart();
  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kFull);
  transfer();
}

TEST(PageTransfer, pages_that_compress_are_installed_by_a_repair_that_needs_a_second_state) {
  transfer();
  receiver->storage().repairer().stop();
  receiver->database().quarantine("it differs");
  Sql(sender).run("UPDATE t SET x = randomblob(900)");
  receiver->database().skip_entry(sender.database().committed().mark.index);
  forget_counts();
  files.compression = 10;
  files.free = kBytes / 2;

  bool has_changed = false;
  receiver->cluster().at_answer([&](const Question& question, Result<Bytes>&) {
    if (!std::holds_alternative<ExportedPages>(question) || std::exchange(has_changed, true)) return;
    add_page_rows(sender, "app.db", 1);
    receiver->database().skip_entry(sender.database().committed().mark.index);
  });

  const auto never_cancels = [](std::optional<uint64_t>) { return false; };
  check_succeeded(Resync(receiver->storage().database_set(), receiver->storage().replication(),
                         receiver->database(), {.was_served = false}, never_cancels)
                      .run());
  check_same_databases(sender, *receiver);
}

TEST(PageTransfer, a_wrong_answer_of_any_kind_changes_nothing) {
  for (const Question& spoiled : std::initializer_list<Question>{PageHashes{}, ExportedPages{}}) {
    for (const bool is_cut : {false, true}) {
      receiver->cluster().at_answer([&](const Question& question, Result<Bytes>& answer) {
        if (question.index() != spoiled.index()) return;
        if (is_cut) return answer->pop_back();
        answer->back() ^= 1;
      });
      CHECK(fetch_snapshot(*receiver, sender).code() == Code::kCorrupt);
      CHECK(receiver->databases().all().empty());
    }
  }

  receiver->cluster().at_answer(nullptr);
  transfer();
}

TEST(PageTransfer, no_page_is_fetched_unless_the_hashes_match_the_checksum) {
  bool has_fetched = false;
  receiver->cluster().at_answer([&](const Question& question, Result<Bytes>& answer) {
    if (std::holds_alternative<PageHashes>(question)) answer->back() ^= 1;
    if (std::holds_alternative<ExportedPages>(question)) has_fetched = true;
  });

  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kCorrupt);
  receiver->cluster().at_answer(nullptr);
  CHECK_FALSE(has_fetched);
}

TEST(PageTransfer, a_staged_page_that_rots_before_the_installation_is_fetched_again) {
  transfer();
  Sql(sender).run("UPDATE t SET x = randomblob(900)");
  check_succeeded(fetch_snapshot(*receiver, sender, [this] {
    corrupt_byte(receiver->databases().staging().path_of(sender.database().id()),
                 100 * kTransferPageSize + 500);
    forget_counts();
  }));

  wait_until_available(*receiver);
  check_same_databases(sender, *receiver);
  CHECK(sent() < kBytes / 100);
}

TEST(PageTransfer, a_lost_file_is_fetched_and_written_once) {
  transfer();
  for (const bool has_changed : {false, true}) {
    receiver.reset();
    std::filesystem::remove(receiver_directory.path() + "/app.db");
    if (has_changed) add_page_rows(sender, "app.db", 1);
    restart();
    forget_counts();
    receiver->cluster().set_other(&sender.storage());

    wait_until_available(*receiver);
    check_same_databases(sender, *receiver);
    CHECK(sent() < kBytes * 21 / 20);
    CHECK(files.written < kBytes * 21 / 20);
    restart();
    check_same_databases(sender, *receiver);
  }
}

TEST(PageTransfer, a_repair_survives_a_scan_that_outlasts_its_export) {
  transfer();
  receiver->storage().repairer().stop();
  receiver->database().quarantine("it differs");
  bool has_expired = false;
  receiver->cluster().at_answer([&](const Question&, Result<Bytes>&) {
    if (!std::exchange(has_expired, true))
      sender.storage().responder().exports().expire(Clock::now() + StateExports::kIdleTime);
  });

  const auto never_cancels = [](std::optional<uint64_t>) { return false; };
  check_succeeded(Resync(receiver->storage().database_set(), receiver->storage().replication(),
                         receiver->database(), {.was_served = false}, never_cancels)
                      .run());
  check_same_databases(sender, *receiver);
}

TEST(PageTransfer, a_disk_that_fills_meanwhile_keeps_the_fetched_pages) {
  receiver->cluster().at_answer([this](const Question&, Result<Bytes>&) {
    if (sent() > kBytes / 2) files.free = 0;
  });
  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kFull);

  files.free = UINT64_MAX;
  restart();
  transfer();
  CHECK(sent() < kBytes * 11 / 20);
}

TEST(PageTransfer, the_space_includes_the_copy_into_a_file_that_another_program_has_open) {
  Sql replicated(*receiver);
  Sql stock(stock_uri(*receiver));
  STRCMP_EQUAL("0", stock.value("SELECT count(*) FROM sqlite_schema").c_str());
  files.free = kBytes * 3 / 2;
  CHECK(fetch_snapshot(*receiver, sender).code() == Code::kFull);
}

TEST(PageTransfer, a_file_that_is_overwritten_during_the_fetch_is_replaced_whole) {
  transfer();
  add_page_rows(sender, "app.db", 1);
  const std::string path = receiver->directory() + "/app.db";
  check_succeeded(fetch_snapshot(*receiver, sender, [&] { std::filesystem::resize_file(path, kBytes / 2); }));

  wait_until_available(*receiver);
  sender.checkpoint();
  CHECK(file_content(sender.directory() + "/app.db") == file_content(path));
}

TEST(PageTransfer, an_identical_plain_file_becomes_the_database_without_pages_or_space) {
  const std::string path = copy_plain_file();
  Sql(path).run("PRAGMA journal_mode = WAL");
  CHECK(::chmod(path.c_str(), 0640) == 0);
  const uint64_t inode = files.path_info(path)->inode;
  files.free = kBytes / 50;
  transfer();

  CHECK(sent() < kTransferPageSize);
  CHECK(files.written < kBytes / 50);
  CHECK_EQUAL(inode, files.path_info(path)->inode);
  LONGS_EQUAL(0640, *files.mode_at(path) & 0777);
  LONGS_EQUAL(2, files.list(receiver->directory())->size());
  LONGS_EQUAL(SQLITE_BUSY, Sql(stock_uri(*receiver)).attempt("DELETE FROM t"));
  restart();
  check_same_databases(sender, *receiver);
}

TEST(PageTransfer, a_similar_plain_file_gives_its_equal_pages_and_is_kept) {
  const std::string path = copy_plain_file();
  Sql(path).run("UPDATE t SET x = randomblob(900) WHERE id % 100 = 0");
  const std::string content = file_content(path);
  transfer();
  CHECK(sent() < kBytes / 50);
  CHECK(content == file_content(path + ".aside-1"));
}

TEST(PageTransfer, an_identical_plain_file_with_a_wal_is_kept) {
  const std::string path = copy_plain_file();
  {
    Sql plain(path);
    sqlite3_db_config(plain.handle(), SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
    plain.run("PRAGMA journal_mode = WAL; INSERT INTO t(x) VALUES(1)");
  }
  transfer();
  CHECK(sent() < kBytes / 50);
  STRCMP_EQUAL("3001", Sql(path + ".aside-1").value("SELECT count(*) FROM t").c_str());
}

TEST(PageTransfer, an_identical_plain_file_with_another_name_is_copied) {
  const std::string path = copy_plain_file();
  std::filesystem::create_hard_link(path, path + ".bak");
  transfer();
  CHECK(sent() < kBytes / 50);
  CHECK_FALSE(std::filesystem::equivalent(path, path + ".bak"));
}

TEST(PageTransfer, an_identical_plain_file_that_is_opened_during_the_fetch_is_copied) {
  const std::string path = copy_plain_file();
  const uint64_t inode = files.path_info(path)->inode;
  std::optional<Sql> plain;
  check_succeeded(fetch_snapshot(*receiver, sender, [&] { plain.emplace(path); }));
  check_same_databases(sender, *receiver);
  CHECK(sent() < kTransferPageSize);
  CHECK(inode != files.path_info(path)->inode);
}

TEST(PageTransfer, an_identical_plain_file_is_not_copied_without_the_space) {
  const std::string path = copy_plain_file();
  files.free = kBytes / 2;
  check_succeeded(
      fetch_snapshot(*receiver, sender, [&] { std::filesystem::create_hard_link(path, path + ".bak"); }));
  CHECK(files.written < kBytes / 50);

  files.free = UINT64_MAX;
  wait_until_available(*receiver);
  check_same_databases(sender, *receiver);
}

TEST(PageTransfer, a_plain_file_that_changes_during_the_fetch_is_kept) {
  const std::string path = copy_plain_file();
  std::string content;
  check_succeeded(fetch_snapshot(*receiver, sender, [&] {
    Sql(path).run("UPDATE t SET x = randomblob(900) WHERE id = 7");
    content = file_content(path);
  }));

  wait_until_available(*receiver);
  receiver->storage().database_set().strays().await_disposal("app.db");
  check_same_databases(sender, *receiver);
  CHECK(sent() < kBytes / 50);
  CHECK(content == file_content(path + ".aside-1"));
}

// The receiver has two databases in an old state, and lacks the third.
TEST_GROUP(PageTransferFaults) {
  TemporaryDirectory sender_directory;
  TemporaryDirectory receiver_directory;
  TestNode sender{sender_directory.path()};
  FaultDisk old_disk;

  void setup() override {
    add_page_rows(sender, "app.db", 20);
    add_page_rows(sender, "second.db", 20);
    FaultFiles files(old_disk);
    check_succeeded(fetch_snapshot(*start_receiver(receiver_directory.path(), files), sender));
    old_disk.sync_all();

    Sql(sender).run(
        "PRAGMA secure_delete=ON; DELETE FROM t WHERE id < 6; UPDATE t SET x = randomblob(900) WHERE id > 15");
    add_page_rows(sender, "second.db", 5);
    add_page_rows(sender, "third.db", 5);
  }

  // Without another member, a restart finds either the whole old state or the whole new one. Only a lack of
  // space leaves a database to the repairer.
  void check_restart(FaultDisk & disk, bool was_full = false) {
    FaultFiles files(disk);
    const std::unique_ptr<TestNode> receiver = start_receiver(receiver_directory.path(), files);
    if (was_full) receiver->cluster().set_other(&sender.storage());
    for (const SharedDatabase& database : receiver->databases().all()) {
      if (was_full) wait_for_transfer([&database] { return !database->is_quarantined(); });
      check_succeeded(verify_copy(*database, {}).status);
    }

    const bool is_new =
        receiver->database().committed().mark.index == sender.database().committed().mark.index;
    if (!is_new) {
      LONGS_EQUAL(2, receiver->databases().all().size());
      check_succeeded(fetch_snapshot(*receiver, sender));
    }
    check_same_databases(sender, *receiver);
  }
};

TEST(PageTransferFaults, a_crash_at_any_call_leaves_the_old_or_the_new_state) {
  uint64_t call = 1;
  for (bool has_crashed = true; has_crashed; call += kTransferCallStep) {
    for (const bool loses_power : {true, false}) {
      const std::unique_ptr<FaultDisk> disk = old_disk.clone();
      {
        FaultFiles files(*disk);
        const std::unique_ptr<TestNode> receiver = start_receiver(receiver_directory.path(), files);
        disk->crash_at(call);
        const Status installed = fetch_snapshot(*receiver, sender);
        has_crashed = disk->is_off();
        CHECK(has_crashed || installed.is_ok());
      }
      loses_power ? disk->power_loss(FaultDisk::Survival::kRandom, call) : disk->kill();
      check_restart(*disk);
    }
  }
  CHECK(call > 100);
}

TEST(PageTransferFaults, a_crash_at_any_call_takes_an_identical_plain_file_and_keeps_a_different_one) {
  sender.checkpoint();
  const auto copy_of = [this](const std::string& name) {
    const std::string content = file_content(sender.directory() + "/" + name);
    Bytes copy(content.begin(), content.end());
    codec::stamp_page1(copy, 1);
    return copy;
  };
  Bytes different = copy_of("second.db");
  different.back() ^= 1;
  const std::string directory = receiver_directory.path();

  uint64_t call = 1;
  for (bool has_crashed = true; has_crashed; call += kTransferCallStep) {
    for (const bool loses_power : {true, false}) {
      FaultDisk disk(call);
      disk.put(directory + "/app.db", copy_of("app.db"));
      disk.put(directory + "/second.db", different);
      disk.sync_all();
      {
        FaultFiles files(disk);
        const std::unique_ptr<TestNode> receiver = start_receiver(directory, files);
        disk.crash_at(call);
        (void)fetch_snapshot(*receiver, sender);
        has_crashed = disk.is_off();
      }
      loses_power ? disk.power_loss(FaultDisk::Survival::kRandom, call) : disk.kill();

      FaultFiles files(disk);
      const std::unique_ptr<TestNode> receiver = start_receiver(directory, files);
      if (!receiver->databases().has_data()) check_succeeded(fetch_snapshot(*receiver, sender));
      check_same_databases(sender, *receiver);
      CHECK(receiver->cluster().answer_bytes < 12 * kTransferPageSize);
      CHECK(disk.content_if_any(directory + "/second.db.aside-1") == different);
      for (const std::string& path : disk.files()) CHECK_FALSE(path.starts_with(directory + "/app.db."));
    }
  }
  CHECK(call > 100);
}

TEST(PageTransferFaults, a_failure_of_any_call_loses_nothing) {
  uint64_t call = 1;
  for (bool has_failed = true; has_failed; call += kTransferCallStep) {
    for (const Code code : {Code::kIo, Code::kFull}) {
      const std::unique_ptr<FaultDisk> disk = old_disk.clone();
      {
        FaultFiles files(*disk);
        const std::unique_ptr<TestNode> receiver = start_receiver(receiver_directory.path(), files);
        disk->fail_call(call, code);
        (void)fetch_snapshot(*receiver, sender);
        has_failed = disk->recent_calls() >= call;
      }
      disk->power_loss(FaultDisk::Survival::kRandom, call);
      check_restart(*disk, code == Code::kFull);
    }
  }
  CHECK(call > 100);
}

TEST(PageTransferFaults, a_crash_at_any_call_of_a_repair_is_survived) {
  {
    FaultFiles files(old_disk);
    check_succeeded(fetch_snapshot(*start_receiver(receiver_directory.path(), files), sender));
  }
  old_disk.drop_file(receiver_directory.path() + "/app.db");
  old_disk.sync_all();

  for (const bool has_changed : {false, true}) {
    if (has_changed) add_page_rows(sender, "app.db", 1);

    bool has_crashed = true;
    for (uint64_t call = 1; has_crashed; call += kTransferCallStep) {
      const std::unique_ptr<FaultDisk> disk = old_disk.clone();
      for (const bool is_first_start : {true, false}) {
        {
          FaultFiles files(*disk);
          const std::unique_ptr<TestNode> receiver = start_receiver(receiver_directory.path(), files);
          receiver->storage().repairer().stop();
          if (is_first_start) disk->crash_at(call);
          receiver->cluster().set_other(&sender.storage());

          Database& database = receiver->database();
          const auto never_cancels = [](std::optional<uint64_t>) { return false; };
          if (database.is_quarantined())
            (void)Resync(receiver->storage().database_set(), receiver->storage().replication(), database,
                         {.was_served = false}, never_cancels)
                .run();
          if (is_first_start) has_crashed = disk->is_off();
          if (!disk->is_off()) {
            disk->forgive();
            check_same_databases(sender, *receiver);
          }
        }
        disk->power_loss(FaultDisk::Survival::kRandom, call);
      }
    }
  }
}

}  // namespace dqlite::vfs::test
