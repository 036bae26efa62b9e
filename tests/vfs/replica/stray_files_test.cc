// A large file that has the name of an arriving database is compared with it while the node continues to apply entries.

#include "vfs/replica/stray_files.h"

#include <filesystem>
#include <future>
#include <thread>

#include "tests/vfs/forwarding_files.h"
#include "tests/vfs/sharing/machines.h"
#include "vfs/sqlite/stock_recovery.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// Reads beyond the first megabyte of a candidate wait for `resume`.
class PausedCandidates : public ForwardingFiles {
 public:
  Result<std::shared_ptr<DataFile>> open_database(const std::string& path, bool create) override {
    Result<std::shared_ptr<DataFile>> file = ForwardingFiles::open_database(path, create);
    if (!file.is_ok() || !path.ends_with(candidate_path(""))) return file;
    return std::shared_ptr<DataFile>(std::make_shared<Paused>(std::move(*file), *this));
  }
  void resume() { resumption_.set_value(); }

  std::atomic<bool> has_paused{false};

 private:
  struct Paused : ForwardingFile {
    Paused(std::shared_ptr<DataFile> below, PausedCandidates& owner)
        : ForwardingFile(std::move(below)), files(owner) {}
    Result<size_t> read(uint64_t offset, std::span<uint8_t> out) override {
      if (offset == 1 << 20) {
        files.has_paused = true;
        files.resumed_.wait_for(kLongTime);
      }
      return ForwardingFile::read(offset, out);
    }
    PausedCandidates& files;
  };

  std::promise<void> resumption_;
  const std::shared_future<void> resumed_ = resumption_.get_future();
};

}  // namespace

TEST_GROUP(LargeCandidate) {
  TemporaryDirectory leader_directory;
  TemporaryDirectory directory;
  const std::string path = directory.path() + "/app.db";
  PausedCandidates files;
  std::unique_ptr<TestNode> node;

  // Starts a node that has the leader's first file, after `change`, and lets it apply the adoption and a later commit.
  void follow_adoption(const std::string& change) {
    const std::string original = leader_directory.path() + "/app.db";
    Sql(original).run(
        "PRAGMA page_size = 512; CREATE TABLE t(k, x); INSERT INTO t VALUES(5, zeroblob(2500000))");
    std::filesystem::copy_file(original, path);
    Sql(path).run(change);

    TestNode leader(leader_directory.path());
    Sql(leader, "first.db").run(kSchema);  // the first file of a cluster is in no entry
    Sql(leader).run("UPDATE t SET k = 2");
    CHECK_FALSE(std::filesystem::exists(candidate_path(original)));

    node = std::make_unique<TestNode>(directory.path(), leader.cluster().log(), TransactionLimits(), files);
    eventually([this] { return files.has_paused.load(); });
    STRCMP_EQUAL("2", Sql(*node).value("SELECT k FROM t").c_str());
    CHECK_TRUE(std::filesystem::exists(candidate_path(path)));
  }
  void finish_comparison() {
    files.resume();
    node->storage().database_set().strays().await_disposal("app.db");
    CHECK_FALSE(std::filesystem::exists(candidate_path(path)));
  }
};

TEST(LargeCandidate, an_identical_file_is_removed_although_the_database_has_changed_since) {
  follow_adoption("SELECT 1");
  finish_comparison();
  CHECK_FALSE(std::filesystem::exists(path + ".aside-1"));
}

TEST(LargeCandidate, a_restart_during_the_comparison_finds_the_first_state_again) {
  follow_adoption("SELECT 1");
  const std::vector<LogEntry> log = node->cluster().log();
  CHECK(node->database().checkpoint(log.size(), far_deadline()).status().code() == Code::kBusy);
  std::future<void> stopped = std::async(std::launch::async, [this] { node.reset(); });
  files.resume();
  stopped.get();

  TestNode restarted(directory.path(), log);
  restarted.storage().database_set().strays().await_disposal("app.db");
  CHECK_FALSE(std::filesystem::exists(candidate_path(path)) || std::filesystem::exists(path + ".aside-1"));
  restarted.checkpoint();
}

TEST(LargeCandidate, another_file_is_moved_aside) {
  follow_adoption("UPDATE t SET k = 7");
  finish_comparison();
  STRCMP_EQUAL("7", Sql(path + ".aside-1").value("SELECT k FROM t").c_str());
}

TEST(LargeCandidate, a_drop_during_the_comparison_keeps_the_file) {
  follow_adoption("SELECT 1");
  node->cluster().drop(node->database().id());
  node->cluster().wait_idle();
  finish_comparison();
  node->storage().database_set().strays().stop();
  STRCMP_EQUAL("5", Sql(path + ".aside-1").value("SELECT k FROM t").c_str());
}

TEST_GROUP(UnfinishedCandidate) {
  TemporaryDirectory source_directory;
  TemporaryDirectory leader_directory;
  TemporaryDirectory directory;
  const std::string path = directory.path() + "/app.db";

  // Copies a database with its side file, while the connection that has run `sql` is still open.
  void copy_while_open(const std::string& sql, const std::string& side_file,
                       const std::vector<std::string>& directories) {
    const std::string source = source_directory.path() + "/app.db";
    {
      Sql open(source);
      open.run(sql);
      for (const std::string& each : directories) {
        std::filesystem::copy_file(source, each + "/app.db");
        std::filesystem::copy_file(source + side_file, each + "/app.db" + side_file);
      }
    }
    std::filesystem::remove(source);
  }
  // Returns the names beside the follower's database, after it has applied the leader's adoption.
  std::string names_after_adoption() {
    TestNode leader(leader_directory.path());
    Sql(leader, "first.db").run(kSchema);  // the first file of a cluster is in no entry
    STRCMP_EQUAL("5", Sql(leader).value("SELECT k FROM t").c_str());

    TestNode follower(directory.path(), leader.cluster().log());
    STRCMP_EQUAL("5", Sql(follower).value("SELECT k FROM t").c_str());
    follower.storage().database_set().strays().await_disposal("app.db");

    std::string names;
    for (const auto& entry : std::filesystem::directory_iterator(directory.path())) {
      const std::string name = entry.path().filename();
      if (name.starts_with("app.db.")) names += name;
    }
    return names;
  }
};

TEST(UnfinishedCandidate, an_equal_copy_with_a_wal_is_removed) {
  copy_while_open("PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 5 AS k", "-wal",
                  {leader_directory.path(), directory.path()});
  STRCMP_EQUAL("", names_after_adoption().c_str());
}

TEST(UnfinishedCandidate, an_equal_copy_with_a_hot_journal_is_removed) {
  copy_while_open(
      "CREATE TABLE t AS SELECT 5 AS k; PRAGMA cache_size = 1; BEGIN; UPDATE t SET k = zeroblob(200000)",
      "-journal", {leader_directory.path(), directory.path()});
  STRCMP_EQUAL("", names_after_adoption().c_str());
}

TEST(UnfinishedCandidate, a_move_cancels_the_completion_of_a_write_and_waits_for_its_end) {
  copy_while_open(
      "PRAGMA journal_mode = WAL; CREATE TABLE t AS WITH n(k) AS (SELECT 1 UNION ALL SELECT k + 1 FROM n LIMIT 20000) SELECT k FROM n; CREATE INDEX i ON t(k)",
      "-wal", {directory.path()});
  std::filesystem::create_directory(directory.path() + "/dqlite-node");

  StrayFiles* strays = nullptr;
  std::future<Status> moved;
  Status completed{Code::kRefused, "not called"};
  const auto complete_during_move = [&](const std::string& file, const Cancel& is_cancelled) {
    moved = std::async(std::launch::async, [&] { return strays->move_away("app.db"); });
    eventually(is_cancelled);
    CHECK_TRUE(std::filesystem::exists(file));
    return completed = recover_with_sqlite(file, is_cancelled);
  };
  const auto storage = NodeStorage::open(posix_files(), {directory.path(), directory.path() + "/dqlite-node"},
                                         {}, kLockTimings, complete_during_move);
  strays = &(*storage)->database_set().strays();
  strays->complete_write("app.db", [] { return false; });

  STRCMP_CONTAINS("interrupted", completed.message().c_str());
  CHECK_TRUE(moved.get().is_ok());
  CHECK_TRUE(std::filesystem::exists(candidate_path(path) + "-wal"));
  STRCMP_EQUAL("20000", Sql(candidate_path(path)).value("SELECT count(*) FROM t").c_str());
}

TEST(UnfinishedCandidate, a_copy_that_differs_only_in_its_wal_is_moved_aside_with_those_commits) {
  const std::string same = "CREATE TABLE t AS SELECT 5 AS k; PRAGMA journal_mode = WAL; SELECT k FROM t;";
  copy_while_open(same, "-wal", {leader_directory.path()});
  copy_while_open(same + "UPDATE t SET k = 7", "-wal", {directory.path()});

  STRCMP_EQUAL("app.db.aside-1", names_after_adoption().c_str());
  STRCMP_EQUAL("7", Sql(path + ".aside-1").value("SELECT k FROM t").c_str());
}

TEST_GROUP(ClaimedName){};

TEST(ClaimedName, an_open_during_the_creation_of_a_database_does_not_move_its_new_file_aside) {
  const TemporaryDirectory directory;
  std::filesystem::create_directory(directory.path() + "/dqlite-node");
  const auto storage = NodeStorage::open(posix_files(), {directory.path(), directory.path() + "/dqlite-node"},
                                         {}, kLockTimings, {});
  DatabaseSet& set = (*storage)->database_set();

  for (uint64_t id = 1; id <= 50; id++) {
    const std::string name = std::to_string(id) + ".db";
    std::atomic<bool> has_opened{false};
    std::atomic<bool> has_ended{false};
    std::thread adoptions([&] {
      while (!has_ended) has_opened = set.without_foreign_file(name) != nullptr;
    });
    while (!has_opened) std::this_thread::yield();

    const MutexLock applying(set.directory().applying());
    const Status created = set.create(id, {name, 4096}, {id - 1, 0});
    has_ended = true;
    adoptions.join();
    CHECK(created.is_ok());
  }
  CHECK(set.strays().warnings().empty());
}
