// Dropped databases: what their connections see, what stays on the disk, and what restarts, snapshots and power
// failures make of them.
#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <set>

#include "tests/lib/fault_file_system.h"
#include "tests/lib/sanitizers.h"
#include "tests/vfs/fixture.h"
#include "tests/vfs/forwarding_files.h"
#include "tests/vfs/replica/tenants.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

namespace {

// With DQLITE_EVERY_CALL=1 the machine is stopped at every call to the disk, otherwise at a sample.
uint64_t call_step() {
  if (std::getenv("DQLITE_EVERY_CALL") != nullptr) return 1;
#if defined(DQLITE_THREAD_SANITIZER) || defined(DQLITE_ADDRESS_SANITIZER)
  return 23;
#else
  return 5;
#endif
}

// With these limits a few rows are sent in fragments.
constexpr TransactionLimits kFragmentLimits{8 << 10, 4 << 10, 2};

// A node on a disk that can lose power.
struct NodeOnDisk {
  NodeOnDisk(FaultDisk& disk, const std::string& directory, std::vector<LogEntry> log, uint64_t dropped = 0)
      : files(disk), node(directory, std::move(log), kFragmentLimits, files, dropped) {}

  FaultFiles files;
  TestNode node;
};

// Drops a database as if its file had been deleted, and returns the path of its copy within a node's directory.
std::string infer_drop(TestNode& node, const std::string& name) {
  const uint64_t id = node.database(name).id();
  node.cluster().mark_drop({id, true});
  drop_and_wait(node, name);
  return "/dqlite-node/dropped/" + name + "." + std::to_string(id);
}

// Returns name, ID and checksum of each database, and the names of the node's files for databases that are gone.
std::string inventory(TestNode& node) {
  std::string text;
  std::set<std::string> stems;
  for (const SharedDatabase& database : node.databases().all()) {
    text += database->name() + " " + std::to_string(database->id()) + " " +
            std::to_string(database->committed().mark.checksum) + "\n";
    stems.insert("db-" + std::to_string(database->id()));
  }
  const Result<std::vector<std::string>> own =
      node.databases().files().list(node.directory() + "/dqlite-node");
  for (const std::string& name : *own) {
    if (name.starts_with("db-") && !stems.contains(name.substr(0, name.find('.')))) text += name + "\n";
  }
  const Result<std::vector<std::string>> beside = node.databases().files().list(node.directory());
  for (const std::string& name : *beside) {
    if (name.ends_with(".db") && !node.databases().knows(name)) text += name + "\n";
  }
  return text;
}

// Drops and creates databases between checkpoints, changes of leader, and transactions over two databases.
std::vector<LogEntry> history_with_drops(TestNode& node) {
  CHECK_TRUE(mark_subdirectories(posix_files(), node.directory(), true).is_ok());
  for (const char* name : {"app.db", "eu/acme/tenant.db", "job.db"}) create_with(node, name, "first");
  const std::string both =
      "ATTACH 'file:" + node.directory() +
      "/eu/acme/tenant.db?vfs=dqlite' AS tenant; BEGIN; INSERT INTO main.t VALUES(randomblob(9000));"
      "INSERT INTO tenant.t VALUES(randomblob(9000)); COMMIT;"
      "BEGIN; INSERT INTO main.t VALUES(1); INSERT INTO tenant.t VALUES(1); COMMIT";
  node.checkpoint();
  Sql(node).run(both);
  drop_and_wait(node, "eu/acme/tenant.db");
  create_with(node, "eu/acme/tenant.db", "second");
  node.cluster().lose_leadership(true);
  node.cluster().gain_leadership();
  Sql(node).run(both);
  node.checkpoint();
  drop_and_wait(node, "job.db");
  Sql(node).run(both);
  drop_and_wait(node, "eu/acme/tenant.db");
  create_with(node, "eu/acme/tenant.db", "third");
  return node.cluster().log();
}

}  // namespace

TEST_GROUP(Drop) {
  TemporaryDirectory directory;
  TemporaryDirectory other_directory;
};

TEST(Drop, connections_get_an_error_and_never_the_rows_of_the_next_database) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "old");
  Sql reader(node, "tenant.db");
  STRCMP_EQUAL("old", reader.value("SELECT x FROM t").c_str());
  Sql unused(node, "tenant.db");
  drop_and_wait(node, "tenant.db");
  CHECK_EQUAL(codec::kDropped, unused.attempt("SELECT x FROM t"));
  create_with(node, "tenant.db", "new");
  for (const char* statement : {"SELECT x FROM t", "INSERT INTO t VALUES(1)"}) {
    CHECK_EQUAL(codec::kDropped, reader.attempt(statement));
    STRCMP_CONTAINS("tenant.db was dropped", reader.message().c_str());
  }
  STRCMP_EQUAL("new", Sql(node, "tenant.db").value("SELECT group_concat(x) FROM t").c_str());
}

TEST(Drop, files_and_memory_go) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "old");
  node.checkpoint();
  const std::weak_ptr<Database> database = node.databases().find_name("tenant.db");
  drop_and_wait(node, "tenant.db");
  STRCMP_EQUAL("", inventory(node).c_str());
  CHECK_FALSE(std::filesystem::exists(directory.path() + "/tenant.db"));
  CHECK_TRUE(database.expired());
}

TEST(Drop, an_open_transaction_reads_on_and_commits_in_none_of_its_databases) {
  TestNode node(directory.path());
  create_with(node, "app.db", "kept");
  create_with(node, "tenant.db", "old");
  node.checkpoint();
  Sql sql(node);
  sql.run("ATTACH 'file:" + directory.path() + "/tenant.db?vfs=dqlite' AS tenant");
  sql.run("BEGIN; INSERT INTO main.t VALUES(1); INSERT INTO tenant.t VALUES(1)");
  drop_and_wait(node, "tenant.db");
  STRCMP_EQUAL("old,1", sql.value("SELECT group_concat(x) FROM tenant.t").c_str());
  CHECK_EQUAL(codec::kNotCommitted, sql.attempt("COMMIT"));
  STRCMP_CONTAINS("tenant.db was dropped", sql.message().c_str());
  STRCMP_EQUAL("kept", Sql(node).value("SELECT group_concat(x) FROM t").c_str());
}

TEST(Drop, another_file_that_has_the_name_is_left_alone) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "old");
  const uint64_t id = node.database("tenant.db").id();
  const std::string path = directory.path() + "/tenant.db";
  Sql(other_directory.path() + "/other.db").run("CREATE TABLE other(x)");
  const std::string other = file_content(other_directory.path() + "/other.db");
  std::filesystem::rename(other_directory.path() + "/other.db", path);
  node.cluster().drop(id);
  node.cluster().drop(id);  // as when two callers ask at once
  node.cluster().wait_idle();
  STRCMP_EQUAL("tenant.db\n", inventory(node).c_str());
  CHECK_TRUE(other == file_content(path));
}

TEST(Drop, a_file_that_waits_for_adoption_is_moved_aside) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "old");
  const std::string path = directory.path() + "/tenant.db";
  Sql(other_directory.path() + "/other.db").run("CREATE TABLE other(x)");
  std::filesystem::rename(other_directory.path() + "/other.db", candidate_path(path));
  drop_and_wait(node, "tenant.db");
  CHECK_FALSE(std::filesystem::exists(candidate_path(path)));
  CHECK_TRUE(std::filesystem::exists(path + ".aside-1"));
}

TEST(Drop, a_leftover_that_cannot_be_moved_fails_no_drop) {
  struct NoRenames : ForwardingFiles {
    Status rename_new(const std::string&, const std::string&) override {
      return {Code::kRefused, "immutable"};
    }
  } files;
  TestNode node(directory.path(), {}, {}, files);
  create_with(node, "tenant.db", "old");
  std::ofstream(candidate_path(directory.path() + "/tenant.db")) << "leftover";
  drop_and_wait(node, "tenant.db");
  STRCMP_EQUAL("", inventory(node).c_str());
  STRCMP_CONTAINS("immutable", node.storage().database_set().strays().warnings().at(0).c_str());
}

TEST(Drop, a_leftover_whose_wal_cannot_follow_it_fails_no_start) {
  const std::string path = directory.path() + "/" + std::string(239, 'n');
  std::ofstream(candidate_path(path)) << "leftover";
  std::ofstream(path + "-wal") << "its wal";
  const TestNode node(directory.path());
  STRCMP_EQUAL("leftover", file_content(path).c_str());
  STRCMP_EQUAL("its wal", file_content(path + "-wal").c_str());
}

TEST(Drop, an_inferred_drop_leaves_a_complete_copy_for_a_day) {
  std::vector<std::string> copies;
  std::vector<LogEntry> log;
  {
    TestNode node(directory.path());
    create_with(node, "current.db", "row");
    node.checkpoint();
    create_with(node, "lagging.db", "row");
    for (const char* name : {"current.db", "lagging.db"})
      copies.push_back(directory.path() + infer_drop(node, name));
    log = node.cluster().log();
  }
  TestNode node(directory.path(), log);
  DroppedCopies& kept = node.storage().database_set().dropped_copies();
  kept.expire(Clock::now() + std::chrono::hours(23));
  STRCMP_CONTAINS("2 such copies", kept.warning().c_str());
  for (const std::string& copy : copies) STRCMP_EQUAL("row", Sql(copy).value("SELECT x FROM t").c_str());
  kept.expire(Clock::now() + std::chrono::hours(24));
  CHECK_TRUE(std::filesystem::is_empty(directory.path() + "/dqlite-node/dropped"));
  STRCMP_EQUAL("", kept.warning().c_str());
}

TEST(Drop, the_oldest_copy_is_deleted_when_space_is_short) {
  struct NearlyFull : ForwardingFiles {
    Result<uint64_t> free_bytes(const std::string&) override { return 1000; }
  } files;
  TestNode node(directory.path(), {}, {}, files);
  for (const char* name : {"older.db", "newer.db"}) create_with(node, name, "row");
  const std::string older = directory.path() + infer_drop(node, "older.db");
  const std::string newer = directory.path() + infer_drop(node, "newer.db");
  node.storage().database_set().dropped_copies().expire(Clock::now());
  CHECK_FALSE(std::filesystem::exists(older));
  CHECK_TRUE(std::filesystem::remove(newer));
  node.storage().database_set().dropped_copies().expire(Clock::now());
  STRCMP_EQUAL("", node.storage().database_set().dropped_copies().warning().c_str());
}

TEST(Drop, the_file_is_moved_aside_if_an_inferred_drop_cannot_keep_its_copy) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "row");
  std::ofstream(directory.path() + "/dqlite-node/dropped") << "not a directory";
  infer_drop(node, "tenant.db");
  STRCMP_EQUAL("row", Sql(directory.path() + "/tenant.db.aside-1").value("SELECT x FROM t").c_str());
}

TEST(Drop, an_order_after_a_failed_inferred_drop_leaves_no_copy) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "row");
  for (const bool is_inferred : {true, false})
    node.cluster().mark_drop({node.database("tenant.db").id(), is_inferred});
  drop_and_wait(node, "tenant.db");
  CHECK_FALSE(std::filesystem::exists(directory.path() + "/dqlite-node/dropped"));
}

TEST(Drop, a_snapshot_leaves_a_copy_only_if_the_drop_was_inferred) {
  TestNode leader(other_directory.path());
  for (const char* name : {"app.db", "inferred.db", "ordered.db"}) create_with(leader, name, "row");
  TestNode node(directory.path(), leader.cluster().log());
  node.cluster().set_other(&leader.storage());
  const std::string copy = directory.path() + infer_drop(leader, "inferred.db") + ".incomplete";
  drop_and_wait(leader, "ordered.db");
  leader.checkpoint();
  CHECK_TRUE(receive(node, snapshot_of(leader)).is_ok());
  STRCMP_EQUAL("row", Sql(copy).value("SELECT x FROM t").c_str());
  CHECK_EQUAL(1U, posix_files().list(directory.path() + "/dqlite-node/dropped")->size());
}

TEST(Drop, a_snapshot_leaves_a_copy_if_the_leader_does_not_respond) {
  TestNode leader(other_directory.path());
  create_with(leader, "tenant.db", "row");
  const std::vector<LogEntry> log = leader.cluster().log();
  const std::string copy = infer_drop(leader, "tenant.db") + ".incomplete";

  for (const Code failure : {Code::kTimeout, Code::kNoQuorum, Code::kPoisoned}) {
    const TemporaryDirectory own;
    TestNode node(own.path(), log);
    node.cluster().drop_marks_failure = failure;
    CHECK_TRUE(receive(node, snapshot_of(leader)).is_ok());
    CHECK_FALSE(node.databases().knows("tenant.db"));
    CHECK_TRUE(std::filesystem::exists(own.path() + copy));
  }
}

TEST(Drop, an_inferred_drop_that_is_stopped_at_any_call_leaves_its_copy) {
  TestNode leader(other_directory.path());
  create_with(leader, "tenant.db", "row");
  leader.checkpoint();
  const std::string copy = infer_drop(leader, "tenant.db");
  const std::string expected = file_content(other_directory.path() + copy);
  const std::vector<LogEntry> log = leader.cluster().log();
  bool is_stopped = true;
  for (uint64_t call = 1; is_stopped; call++) {
    FaultDisk disk(call);
    {
      NodeOnDisk run(disk, directory.path(), {log.begin(), log.end() - 1});
      disk.crash_at(call);
      run.node.cluster().follow(log);
      run.node.cluster().wait_idle();
      is_stopped = disk.is_off();
    }
    disk.power_loss();
    NodeOnDisk run(disk, directory.path(), log, log.size() - 1);  // the mark has left the log
    STRCMP_EQUAL("", inventory(run.node).c_str());
    const auto file = run.files.open(directory.path() + copy, false);
    Bytes content(expected.size());
    CHECK_TRUE(file && (*file)->read(0, content));
    CHECK_TRUE(content == Bytes(expected.begin(), expected.end()));
  }
}

TEST(Drop, a_node_whose_directory_was_moved_leaves_the_next_one_at_its_path_alone) {
  const std::string path = directory.path() + "/node";
  TestNode node(path);
  create_with(node, "tenant.db", "old");
  const uint64_t id = node.database("tenant.db").id();
  std::filesystem::rename(path, path + ".moved");
  std::filesystem::create_directories(path + "/dqlite-node");
  node.cluster().drop(id);
  node.cluster().wait_idle();
  CHECK_TRUE(std::filesystem::is_empty(path + "/dqlite-node"));
}

TEST(Drop, a_node_that_is_stopped_at_any_call_ends_with_the_same_databases) {
  TestNode leader(other_directory.path(), {}, kFragmentLimits);
  const std::vector<LogEntry> log = history_with_drops(leader);
  uint64_t call = 1;
  for (bool is_stopped = true; is_stopped; call += call_step()) {
    FaultDisk disk(call);
    uint64_t droppable = 0;
    {
      NodeOnDisk run(disk, directory.path(), {});
      disk.crash_at(call);
      std::vector<LogEntry> known;
      for (size_t i = 0; i < log.size() && !disk.is_off(); i++) {
        known.push_back(log[i]);
        run.node.cluster().follow(known);
        run.node.cluster().wait_idle();
        if (log[i].is_checkpoint()) run.node.storage().checkpointer().try_all(i + 1, Deadline::max());
        // A real node applies nothing after a failure, and so drops no more of its log.
        if (!disk.is_off()) droppable = run.node.storage().applier().durable_point().index;
      }
      is_stopped = disk.is_off();
    }
    call % 4 == 0 ? disk.kill() : disk.power_loss();
    NodeOnDisk run(disk, directory.path(), log, call % 2 == 0 ? droppable : 0);
    STRCMP_EQUAL(inventory(leader).c_str(), inventory(run.node).c_str());
  }
  CHECK(call > 100);
}

TEST(Drop, a_snapshot_that_is_stopped_at_any_call_removes_what_the_sender_has_dropped) {
  TestNode leader(other_directory.path(), {}, kFragmentLimits);
  const std::vector<LogEntry> log = history_with_drops(leader);
  const std::vector<LogEntry> early(log.begin(), std::ranges::find_if(log, &LogEntry::is_checkpoint) + 1);
  const Bytes stream = plain_stream_of(leader);  // the files are behind the log, so entries follow
  const uint64_t last =
      decode_snapshot_header(ByteView(stream).first(snapshot_header_size(stream)))->last.index;
  uint64_t call = 1;
  for (bool is_stopped = true; is_stopped; call += call_step()) {
    FaultDisk disk(call);
    {
      NodeOnDisk run(disk, directory.path(), early);
      disk.crash_at(call);
      const Status installed = finish_plain_stream(run.node, stream);
      is_stopped = disk.is_off();
      CHECK_TRUE(is_stopped || installed.is_ok());
    }
    call % 4 == 0 ? disk.kill() : disk.power_loss();
    if (is_stopped) {
      NodeOnDisk run(disk, directory.path(), {});
      CHECK_TRUE(finish_plain_stream(run.node, stream).is_ok());
    }
    NodeOnDisk run(disk, directory.path(), log, last);
    STRCMP_EQUAL(inventory(leader).c_str(), inventory(run.node).c_str());
  }
  CHECK(call > 50);
}

TEST(Drop, an_older_snapshot_brings_no_database_back) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "old");
  node.checkpoint();
  const SentSnapshot snapshot = snapshot_of(node);
  drop_and_wait(node, "tenant.db");
  CHECK_TRUE(receive(node, snapshot).is_ok());
  STRCMP_EQUAL("", inventory(node).c_str());
}

TEST(Drop, a_snapshot_that_is_being_sent_stays_whole) {
  TestNode node(directory.path());
  create_with(node, "tenant.db", "old");
  node.checkpoint();
  const Bytes before = plain_stream_of(node);
  const Result<std::unique_ptr<SnapshotReader>> reader = SnapshotReader::open(node.storage());
  drop_and_wait(node, "tenant.db");
  create_with(node, "tenant.db", "new");
  node.checkpoint();
  CHECK_TRUE(before == *(*reader)->read(0, before.size()));
}

TEST(Drop, a_snapshot_arrives_although_its_header_is_longer_than_the_receivers) {
  FaultDisk disk;
  NodeOnDisk leader(disk, other_directory.path(), {});
  create_with(leader.node, "app.db", "first");
  leader.node.checkpoint();
  FaultDisk other_disk;
  NodeOnDisk follower(other_disk, directory.path(), leader.node.cluster().log());
  for (int i = 0; i < 20; i++) create_with(leader.node, std::string(200, 'x') + std::to_string(i), "more");
  leader.node.checkpoint();
  CHECK_TRUE(receive(follower.node, snapshot_of(leader.node)).is_ok());
  STRCMP_EQUAL(inventory(leader.node).c_str(), inventory(follower.node).c_str());
}
