// One node sends its state, and another one installs it. The plain streams are those of the archive and of older versions.

#include "vfs/replica/snapshot.h"

#include <sys/stat.h>

#include <filesystem>
#include <fstream>

#include "tests/vfs/fixture.h"
#include "tests/vfs/replica/sent_snapshot.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

std::string content_of(const std::string& path) {
  std::ifstream file(path, std::ios::binary);
  return {std::istreambuf_iterator<char>(file), {}};
}

uint64_t inode_of(const std::string& path) {
  struct stat info {};
  CHECK_EQUAL(0, ::stat(path.c_str(), &info));
  return info.st_ino;
}

}  // namespace

TEST_GROUP(Snapshot) {
  TemporaryDirectory sender_directory;
  TemporaryDirectory receiver_directory;

  void checkpoint(TestNode & node) {
    Result<CheckpointReport> report = node.storage().checkpointer().checkpoint_cluster(
        std::chrono::steady_clock::now() + std::chrono::seconds(20));
    if (!report) FAIL(report.status().message().c_str());
  }

  Bytes read_all(SnapshotReader & reader, size_t chunk) {
    Bytes all;
    while (all.size() < reader.size_bytes()) {
      Result<Bytes> bytes = reader.read(all.size(), chunk);
      if (!bytes) FAIL(bytes.status().message().c_str());
      all.insert(all.end(), bytes->begin(), bytes->end());
    }
    return all;
  }

  void fill(Sql & sql, int rows) {
    for (int i = 0; i < rows; i++) sql.run("INSERT INTO t(x) VALUES(randomblob(2000))");
  }

  // Creates a table whose rows are all in the node's file.
  void make_table(TestNode & node, Sql & sql, int rows) {
    sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
    fill(sql, rows);
    checkpoint(node);
  }
};

TEST(Snapshot, a_copy_has_the_same_rows_and_the_same_bytes) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 40);
  TestNode receiver(receiver_directory.path());
  Sql reader(receiver);
  CHECK(receive(receiver, snapshot_of(sender)).is_ok());
  STRCMP_EQUAL(sql.rows("SELECT id, hex(x) FROM t").c_str(), reader.rows("SELECT id, hex(x) FROM t").c_str());
  STRCMP_EQUAL("ok", reader.value("PRAGMA integrity_check").c_str());
  CHECK(content_of(sender_directory.path() + "/app.db") == content_of(receiver_directory.path() + "/app.db"));
  CHECK(!std::filesystem::exists(receiver_directory.path() + "/dqlite-node/incoming"));
}

TEST(Snapshot, an_empty_database_takes_the_arrived_file_for_its_own) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 40);
  TestNode receiver(receiver_directory.path());
  Sql reader(receiver);
  STRCMP_EQUAL("0", reader.value("SELECT count(*) FROM sqlite_schema").c_str());
  const std::string path = receiver_directory.path() + "/app.db";
  const auto only_the_owner = std::filesystem::perms::owner_read | std::filesystem::perms::owner_write;
  std::filesystem::permissions(path, only_the_owner);
  const uint64_t inode = inode_of(path);
  CHECK(finish_plain_stream(receiver, plain_stream_of(sender)).is_ok());
  CHECK(inode_of(path) != inode);
  CHECK(std::filesystem::status(path).permissions() == only_the_owner);
  CHECK(!std::filesystem::exists(receiver_directory.path() + "/dqlite-node/incoming.pages"));
  STRCMP_EQUAL("40", reader.value("SELECT count(*) FROM t").c_str());
  // The new file is locked against stock SQLite like the first one, and takes the next snapshot.
  Sql stock(stock_uri(receiver));
  LONGS_EQUAL(SQLITE_BUSY, stock.attempt("DELETE FROM t"));
  sql.run("DELETE FROM t WHERE id > 30");
  checkpoint(sender);
  CHECK(finish_plain_stream(receiver, plain_stream_of(sender)).is_ok());
  STRCMP_EQUAL("30", reader.value("SELECT count(*) FROM t").c_str());
  STRCMP_EQUAL("30", stock.value("SELECT count(*) FROM t").c_str());
}

TEST(Snapshot, who_has_the_empty_file_open_sees_the_rows_that_arrive) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 10);
  TestNode receiver(receiver_directory.path());
  Sql reader(receiver);
  Sql stock(stock_uri(receiver));
  STRCMP_EQUAL("0", stock.value("SELECT count(*) FROM sqlite_schema").c_str());
  CHECK(finish_plain_stream(receiver, plain_stream_of(sender)).is_ok());
  STRCMP_EQUAL("10", stock.value("SELECT count(*) FROM t").c_str());
  STRCMP_EQUAL("10", reader.value("SELECT count(*) FROM t").c_str());
}

TEST(Snapshot, A5_each_database_has_its_own_index_and_skips_what_its_copy_holds) {
  TestNode sender(sender_directory.path());
  Sql first(sender, "first.db");
  Sql second(sender, "second.db");
  first.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  second.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  fill(first, 5);
  checkpoint(sender);
  fill(second, 5);
  fill(first, 5);
  Bytes stream = plain_stream_of(sender);
  TestNode receiver(receiver_directory.path());
  CHECK(finish_plain_stream(receiver, stream).is_ok());
  // The whole log arrives again. Entries that the copies have already must not be applied twice.
  std::vector<LogEntry> log = sender.cluster().log();
  for (size_t i = 0; i < log.size(); i++) {
    if (log[i].payload == nullptr) continue;
    Status status = receiver.storage().applier().apply(i + 1, log[i].term, *log[i].payload, std::nullopt);
    if (!status) FAIL(status.message().c_str());
  }
  receiver.storage().applier().applied(log.size(), log.back().term);
  Sql copy_of_first(receiver, "first.db");
  Sql copy_of_second(receiver, "second.db");
  STRCMP_EQUAL(first.rows("SELECT id, hex(x) FROM t").c_str(),
               copy_of_first.rows("SELECT id, hex(x) FROM t").c_str());
  STRCMP_EQUAL(second.rows("SELECT id, hex(x) FROM t").c_str(),
               copy_of_second.rows("SELECT id, hex(x) FROM t").c_str());
}

TEST(Snapshot, B2_checkpoints_continue_while_a_copy_is_read_and_the_copy_stays_whole) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 40);
  std::string before = sql.rows("SELECT id, hex(x) FROM t");
  Result<std::unique_ptr<SnapshotReader>> reader = SnapshotReader::open(sender.storage());
  CHECK(reader.is_ok());
  for (int round = 0; round < 3; round++) {
    sql.run("UPDATE t SET x=randomblob(2000); DELETE FROM t WHERE id % 7 = 3");
    fill(sql, 3);
    checkpoint(sender);
  }
  sql.run("DELETE FROM t WHERE id < 30; VACUUM");
  checkpoint(sender);
  TestNode receiver(receiver_directory.path());
  CHECK(finish_plain_stream(receiver, read_all(**reader, 4096)).is_ok());
  Sql copy(receiver);
  STRCMP_EQUAL(before.c_str(), copy.rows("SELECT id, hex(x) FROM t").c_str());
}

TEST(Snapshot, B10_a_plain_stream_that_an_older_version_began_to_install_is_finished_at_the_next_start) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 10);
  Bytes stream = plain_stream_of(sender);
  std::string node_directory = receiver_directory.path() + "/dqlite-node";
  std::filesystem::create_directories(node_directory);
  CHECK(leave_plain_stream(posix_files(), node_directory, stream).is_ok());
  TestNode receiver(receiver_directory.path());
  Sql copy(receiver);
  STRCMP_EQUAL("10", copy.value("SELECT count(*) FROM t").c_str());
  CHECK(!std::filesystem::exists(node_directory + "/incoming"));
}

TEST(Snapshot, A5_a_state_that_is_only_in_memory_is_moved_to_the_file_by_the_copy) {
  // A snapshot replaces the receiver's log. What only its frames in memory have would be lost with a crash.
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  fill(sql, 5);
  TestNode receiver(receiver_directory.path());
  std::vector<LogEntry> log = sender.cluster().log();
  for (size_t i = 0; i < log.size(); i++) {
    if (log[i].payload == nullptr) continue;
    CHECK(receiver.storage().applier().apply(i + 1, log[i].term, *log[i].payload, std::nullopt).is_ok());
  }
  checkpoint(sender);
  CHECK(receive(receiver, snapshot_of(sender)).is_ok());
  DatabaseView view = receiver.database().committed();
  CHECK_EQUAL(sender.database().committed().mark.index, view.file->record().index);
  CHECK_EQUAL(view.mark.index, view.file->record().index);
}

TEST(Snapshot, A5_a_commit_without_a_changed_page_does_not_make_the_copy_newer_than_it_is) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  fill(sql, 3);
  // SQLite writes page 1 and changes only its counters, which are not replicated: the entry has no page.
  sql.run("PRAGMA user_version = 0");
  sender.cluster().wait_idle();
  // This node has applied the whole log, and its checkpoint was before the last entry.
  TestNode follower(receiver_directory.path());
  std::vector<LogEntry> log = sender.cluster().log();
  Result<DatabaseCheckpoint> moved = DatabaseCheckpoint{};
  for (size_t i = 0; i < log.size(); i++) {
    if (i + 1 == log.size()) {
      moved = follower.database().checkpoint(i, std::chrono::steady_clock::now() + std::chrono::seconds(5));
    }
    if (log[i].payload != nullptr) {
      CHECK(follower.storage().applier().apply(i + 1, log[i].term, *log[i].payload, std::nullopt).is_ok());
    }
    follower.storage().applier().applied(i + 1, log[i].term);
  }
  CHECK(moved.is_ok());
  CHECK_EQUAL(0U, follower.database().wal_size().frames);
  CHECK(follower.database().committed().mark.index > follower.database().committed().file->record().index);
  Result<std::unique_ptr<SnapshotReader>> reader = SnapshotReader::open(follower.storage());
  CHECK(reader.is_ok());
  CHECK_EQUAL(follower.database().committed().file->record().index, (*reader)->last().index);
}

TEST(Snapshot, B10_an_installation_that_finds_the_file_busy_leaves_no_trace) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 5);
  const SentSnapshot old_state = snapshot_of(sender);
  fill(sql, 5);
  checkpoint(sender);
  TestNode receiver(receiver_directory.path());
  CHECK(receive(receiver, old_state).is_ok());
  Sql stock("file:" + receiver_directory.path() + "/app.db?vfs=unix-excl&mode=ro");
  sqlite3_stmt* reading = nullptr;
  sqlite3_prepare_v2(stock.handle(), "SELECT x FROM t", -1, &reading, nullptr);
  CHECK_EQUAL(SQLITE_ROW, sqlite3_step(reading));
  Status status = receive(receiver, snapshot_of(sender));
  CHECK(status.code() == Code::kBusy);
  CHECK(!std::filesystem::exists(receiver_directory.path() + "/dqlite-node/incoming"));
  sqlite3_finalize(reading);
  Sql reader(receiver);
  STRCMP_EQUAL("5", reader.value("SELECT count(*) FROM t").c_str());
  CHECK(receive(receiver, snapshot_of(sender)).is_ok());
  STRCMP_EQUAL("10", reader.value("SELECT count(*) FROM t").c_str());
}

TEST(Snapshot, B10_an_installation_cut_off_between_two_databases_is_for_the_next_start) {
  TestNode sender(sender_directory.path());
  Sql first(sender, "first.db");
  Sql second(sender, "second.db");
  first.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  second.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
  checkpoint(sender);
  const SentSnapshot old_state = snapshot_of(sender);
  fill(first, 5);
  fill(second, 5);
  checkpoint(sender);
  const SentSnapshot stream = snapshot_of(sender);
  {
    TestNode receiver(receiver_directory.path());
    CHECK(receive(receiver, old_state).is_ok());
    Sql stock("file:" + receiver_directory.path() + "/second.db?vfs=unix-excl&mode=ro");
    sqlite3_stmt* reading = nullptr;
    sqlite3_prepare_v2(stock.handle(), "SELECT * FROM sqlite_schema", -1, &reading, nullptr);
    CHECK_EQUAL(SQLITE_ROW, sqlite3_step(reading));
    Status status = receive(receiver, stream);
    CHECK(status.code() == Code::kPoisoned);
    STRCMP_CONTAINS("when the process restarts", status.message().c_str());
    CHECK(std::filesystem::exists(receiver_directory.path() + "/dqlite-node/incoming"));
    sqlite3_finalize(reading);
  }
  TestNode receiver(receiver_directory.path());
  Sql copy_of_first(receiver, "first.db");
  Sql copy_of_second(receiver, "second.db");
  STRCMP_EQUAL("5", copy_of_first.value("SELECT count(*) FROM t").c_str());
  STRCMP_EQUAL("5", copy_of_second.value("SELECT count(*) FROM t").c_str());
}

TEST(Snapshot, B8_an_adopted_file_arrives_though_no_entry_ever_changed_it) {
  {
    Sql stock(sender_directory.path() + "/app.db");
    stock.run("CREATE TABLE t(x); INSERT INTO t VALUES('from before')");
  }
  TestNode sender(sender_directory.path());
  CHECK(sender.storage().database_set().open_database("app.db", true).is_ok());
  CHECK(sender.storage().database_set().adopt("app.db").is_ok());
  sender.storage().applier().applied(1, 1);
  TestNode receiver(receiver_directory.path());
  Status arrived = receive(receiver, snapshot_of(sender));
  if (!arrived) FAIL(arrived.message().c_str());
  Sql copy(receiver);
  STRCMP_EQUAL("from before", copy.value("SELECT x FROM t").c_str());
  CHECK(content_of(sender_directory.path() + "/app.db") == content_of(receiver_directory.path() + "/app.db"));
}

TEST(Snapshot, an_empty_database_arrives_too) {
  TestNode sender(sender_directory.path());
  CHECK(sender.storage().database_set().open_database("app.db", true).is_ok());
  CHECK(sender.database().create(3, 4096, 3, 1).is_ok());
  TestNode receiver(receiver_directory.path());
  Status arrived = receive(receiver, snapshot_of(sender));
  if (!arrived) FAIL(arrived.message().c_str());
  UNSIGNED_LONGS_EQUAL(3, receiver.database().id());
  UNSIGNED_LONGS_EQUAL(3, receiver.database().committed().mark.index);
}

TEST(Snapshot, a_stream_with_a_flipped_bit_is_refused_and_changes_nothing) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 5);
  SentSnapshot snapshot = snapshot_of(sender);
  const size_t size = snapshot.stream.size();
  TestNode receiver(receiver_directory.path());
  for (size_t position : {size_t{0}, size_t{7}, size_t{20}, size_t{60}, size / 2, size - 1}) {
    snapshot.stream[position] ^= 0x10;
    CHECK(!receive(receiver, snapshot).is_ok());
    snapshot.stream[position] ^= 0x10;
  }
  snapshot.stream.pop_back();
  CHECK(!receive(receiver, snapshot).is_ok());
  CHECK(receiver.databases().all().empty());
}

TEST(Snapshot, a_plain_stream_is_refused_and_the_next_snapshot_arrives) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 5);
  const Bytes stream = plain_stream_of(sender);
  TestNode receiver(receiver_directory.path());
  {
    const std::unique_ptr<SnapshotWriter> writer = std::move(*SnapshotWriter::open(receiver.storage()));
    CHECK(!writer->write(0, stream).is_ok());
    CHECK(writer->write(0, ByteView(stream).first(snapshot_header_size(stream))).is_ok());
    CHECK(!writer->begin_fetch(2).is_ok());
  }

  CHECK(receive(receiver, snapshot_of(sender)).is_ok());
  STRCMP_EQUAL("5", Sql(receiver).value("SELECT count(*) FROM t").c_str());
}

TEST(Snapshot, an_incomplete_stream_is_removed_on_request_and_at_a_start) {
  TestNode receiver(receiver_directory.path());
  const std::string stem = receiver_directory.path() + "/dqlite-node/incoming";
  for (const auto clean_up : {discard_kept_stream, finish_installation}) {
    for (const char* suffix : {".part", ".pages"}) std::ofstream(stem + suffix) << "cut off";
    CHECK(clean_up(receiver.storage()).is_ok());
    CHECK(!std::filesystem::exists(stem + ".part") && !std::filesystem::exists(stem + ".pages"));
  }
}

TEST(Snapshot, a_reader_of_the_replaced_copy_gets_an_error_and_then_the_new_rows) {
  TestNode sender(sender_directory.path());
  Sql sql(sender);
  make_table(sender, sql, 10);
  const SentSnapshot early = snapshot_of(sender);
  fill(sql, 200);
  checkpoint(sender);
  const SentSnapshot late = snapshot_of(sender);
  TestNode receiver(receiver_directory.path());
  CHECK(receive(receiver, early).is_ok());
  Sql reader(receiver);
  reader.run("BEGIN");
  STRCMP_EQUAL("10", reader.value("SELECT count(*) FROM t").c_str());
  reader.run("PRAGMA cache_size=1; PRAGMA shrink_memory");
  CHECK(receive(receiver, late).is_ok());
  LONGS_EQUAL(SQLITE_IOERR, reader.attempt("SELECT sum(length(x)) FROM t") & 0xff);
  reader.attempt("ROLLBACK");
  STRCMP_EQUAL("210", reader.value("SELECT count(*) FROM t").c_str());
}

TEST(Snapshot, A5_no_export_begins_while_a_database_is_ahead_of_the_applied_entries) {
  TestNode sender(sender_directory.path());
  Sql behind(sender);
  Sql ahead(sender, "other.db");
  make_table(sender, behind, 1);
  make_table(sender, ahead, 1);
  fill(behind, 1);
  fill(ahead, 1);
  CHECK(sender.database("other.db")
            .checkpoint(UINT64_MAX, Clock::now() + std::chrono::minutes(1))
            .status()
            .is_ok());
  TestNode receiver(receiver_directory.path());
  CHECK(finish_plain_stream(receiver, plain_stream_of(sender)).is_ok());
  CHECK(receiver.storage().exports().begin(Clock::now(), {}).status().code() == Code::kTimeout);
  checkpoint(sender);
  CHECK(finish_plain_stream(receiver, plain_stream_of(sender)).is_ok());
  CHECK(receiver.storage().exports().begin(Clock::now(), {}).status().is_ok());
}

TEST(Snapshot, an_export_refuses_pages_that_it_lacks_and_expires) {
  TestNode node(sender_directory.path());
  Sql sql(node);
  make_table(node, sql, 1);
  NodeExports& exports = node.storage().exports();
  const Deadline before = Clock::now();
  const Result<ExportListing> listing = exports.begin(before, {});
  CHECK(listing.status().is_ok());
  exports.expire(before);
  CHECK(exports.read(listing->id, 0, 2).status().is_ok());
  CHECK(exports.read(listing->id, 0, 0).status().code() == Code::kInvalid);
  CHECK(exports.read(listing->id, 0, 3).status().code() == Code::kInvalid);
  CHECK(exports.read(listing->id, 1, 1).status().code() == Code::kInvalid);
  exports.expire(Clock::now() + NodeExports::kIdleTime);
  CHECK(exports.read(listing->id, 0, 1).status().code() == Code::kBusy);
}
