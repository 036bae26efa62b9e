// A copy that differs from the cluster's is not served, and is fetched again from another member.

#include "vfs/replica/resync.h"

#include <fcntl.h>
#include <pthread.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <filesystem>
#include <fstream>
#include <functional>
#include <thread>

#include "codec/checksum.h"
#include "tests/vfs/bad_files.h"
#include "tests/vfs/fixture.h"
#include "tests/vfs/replica/sent_snapshot.h"
#include "vfs/access/local_snapshot.h"
#include "vfs/replica/repairer.h"
#include "vfs/replica/responder.h"
#include "vfs/replica/state_export.h"
#include "vfs/replica/verifier.h"
#include "vfs/sqlite/error_codes.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP(Resync) {
  TemporaryDirectory directory;
  TemporaryDirectory leader_directory;
  BadFiles node_files;
  std::mutex step_mutex;  // guards `step`, and `node` for the node's own threads
  std::function<bool(std::string_view)> step;
  std::atomic<bool> holds_checkpoint{false};
  std::atomic<bool> has_verifier_read{false};
  std::atomic<bool> has_hold_timed_out{false};
  std::unique_ptr<TestNode> node;    // gets the leader's log in `catch_up`
  std::unique_ptr<TestNode> leader;  // writes that log

  void setup() override {
    std::vector<LogEntry> log;
    {
      TestNode first(directory.path());
      Sql sql(first);
      sql.run("CREATE TABLE t(id INTEGER PRIMARY KEY, x)");
      for (int i = 0; i < 60; i++) sql.run("INSERT INTO t(x) VALUES(randomblob(3000))");
      Sql second(first, "second.db");
      second.run("CREATE TABLE t(x)");
      first.checkpoint();
      log = first.cluster().log();
      std::filesystem::copy(directory.path(), leader_directory.path(),
                            std::filesystem::copy_options::recursive);
    }
    TransactionLimits limits;
    limits.fragment_bytes = 20000;
    node_files.before_calls([this](std::string_view call) {
      maybe_hold_checkpoint();
      std::lock_guard lock(step_mutex);
      if (step && step(call)) step = nullptr;
    });
    node = std::make_unique<TestNode>(directory.path(), log, TransactionLimits(), node_files);
    leader = std::make_unique<TestNode>(leader_directory.path(), log, limits);
    node->cluster().set_other(&leader->storage());
  }
  void teardown() override {
    // The node's threads run on for a while after `node` has become null.
    holds_checkpoint = false;
    interleave(nullptr);
    node.reset();
    leader.reset();
  }
  void start_anew() {
    teardown();
    for (const std::string& path : {directory.path(), leader_directory.path()}) {
      std::filesystem::remove_all(path);
      std::filesystem::create_directory(path);
    }
    has_verifier_read = false;
    setup();
  }

  static bool is_thread(std::string_view name) {
    std::array<char, 16> own{};
    return ::pthread_getname_np(::pthread_self(), own.data(), own.size()) == 0 && name == own.data();
  }
  static bool is_of_checkpoint(std::string_view) {
    return is_thread("dqlite-ckpt");
  }
  // A checkpoint that has reported a corrupt page continues only when the verifier has begun its reading, which
  // so takes the pages of this checkpoint from memory.
  void maybe_hold_checkpoint() {
    if (is_thread("dqlite-verify")) has_verifier_read = true;
    {
      std::lock_guard lock(step_mutex);
      if (!holds_checkpoint || !is_thread("dqlite-ckpt") || node->cluster().corruption().empty()) return;
    }
    if (!comes_true([this] { return has_verifier_read || !holds_checkpoint; })) has_hold_timed_out = true;
    holds_checkpoint = false;
  }
  // Runs `action` before each call of the node's database files, until it returns true.
  void interleave(std::function<bool(std::string_view)> action) {
    std::lock_guard lock(step_mutex);
    step = std::move(action);
  }
  bool was_interleaved() {
    std::lock_guard lock(step_mutex);
    return !step;
  }
  std::string file_path() const {
    return directory.path() + "/app.db";
  }
  // Truncates the node's file before the `count`th call from now on for which `counts` holds.
  void truncate_before(const std::function<bool(std::string_view)>& counts, int count, uint64_t pages) {
    interleave([this, counts, count, pages](std::string_view call) mutable {
      if (!counts(call) || --count > 0) return false;
      std::filesystem::resize_file(file_path(), 4096 * pages);
      return true;
    });
  }
  // Waits until the file is the leader's, without a read by which the node would learn of damage.
  void check_heals(const std::string& when = "") {
    const std::string expected = file_content(leader->directory() + "/app.db");
    const auto is_healed = [&] {
      return was_interleaved() && file_content(file_path()) == expected && is_served();
    };
    CHECK_TEXT(comes_true(is_healed), when.c_str());
    CHECK_FALSE_TEXT(has_hold_timed_out, when.c_str());
    STRCMP_EQUAL("", node->cluster().difference().c_str());
    check_whole();
  }
  // Lets the node begin the checkpoint of a change of two rows; `prepare` is called before.
  void begin_checkpoint(const std::function<void()>& prepare) {
    Sql(*leader).run("UPDATE t SET x = randomblob(3000) WHERE id IN (3, 5)");
    catch_up();
    CHECK(comes_true([this] { return is_equal(); }));
    prepare();
    leader->checkpoint();
    catch_up();
  }
  // Counts only those for app.db, which goes first.
  int count_calls_of_a_checkpoint() {
    const auto has_ended = [this, before = node->database().committed().file->record().index] {
      return node->database().committed().file->record().index != before;
    };
    const auto calls = std::make_shared<std::atomic<int>>(0);
    const auto count = [calls, has_ended](std::string_view call) {
      if (is_of_checkpoint(call) && !has_ended()) ++*calls;
      return false;
    };
    begin_checkpoint([&] { interleave(count); });
    CHECK(comes_true(has_ended));
    return *calls;
  }
  // The last call follows the last check of the size. What happens from then on is found by the next commit.
  void check_heals_at_every_moment_of_a_checkpoint(uint64_t pages) {
    const int calls = count_calls_of_a_checkpoint();
    CHECK(calls > 15);
    for (int count = 1; count < calls; count++) {
      start_anew();
      holds_checkpoint = true;
      begin_checkpoint([&] { truncate_before(is_of_checkpoint, count, pages); });
      check_heals("truncated before call " + std::to_string(count));
    }
  }
  void spoil(uint32_t page_number) const {
    int descriptor = ::open((node->directory() + "/app.db").c_str(), O_RDWR);
    CHECK_EQUAL(3, ::pwrite(descriptor, "rot", 3, 4096L * (page_number - 1) + 200));
    ::close(descriptor);
  }
  void catch_up() const {
    node->cluster().follow(leader->cluster().log());
  }
  static bool comes_true(const std::function<bool()>& condition) {
    const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(60);
    while (!condition()) {
      if (std::chrono::steady_clock::now() > deadline) return false;
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    return true;
  }
  bool is_equal(const std::string& name = "app.db") const {
    const CommitMark here = node->database(name).committed().mark;
    const CommitMark there = leader->database(name).committed().mark;
    return here.index == there.index && here.checksum == there.checksum;
  }
  bool was_told(const std::string& what) const {
    const std::vector<std::string> corruption_reports = node->cluster().corruption_reports();
    return std::any_of(
        corruption_reports.begin(), corruption_reports.end(),
        [&](const std::string& corruption) { return corruption.find(what) != std::string::npos; });
  }
  bool is_served() const {
    return node->database().availability().is_ok() && node->cluster().corruption().empty();
  }
  void check_whole() const {
    const CopyFinding finding = verify_copy(node->database(), {});
    if (!finding.status) FAIL(finding.status.message().c_str());
    Sql sql(*node);
    STRCMP_EQUAL("ok", sql.value("PRAGMA integrity_check").c_str());
    Sql original(*leader);
    STRCMP_EQUAL(dump(original).c_str(), dump(sql).c_str());
  }
};

TEST(Resync, B9_a_corrupt_page_under_a_change_makes_the_copy_come_anew) {
  spoil(11);
  Sql writer(*leader);
  writer.run("UPDATE t SET x = randomblob(3000)");
  leader->checkpoint();  // no member has the old page any more
  writer.run("INSERT INTO t(x) VALUES('after')");
  catch_up();
  CHECK(comes_true([this] { return is_equal() && is_served(); }));
  check_whole();
  CHECK(was_told("is unavailable on this node"));
  STRCMP_EQUAL("", node->cluster().difference().c_str());
  // The new copy follows the log.
  writer.run("DELETE FROM t WHERE id < 30");
  catch_up();
  CHECK(comes_true([this] { return is_equal(); }));
  check_whole();
}

TEST(Resync, A9_a_file_that_another_program_wrote_over_while_the_cluster_went_on) {
  const std::string file = node->directory() + "/app.db";
  Sql writer(*leader);
  for (const bool is_cut : {false, true}) {
    const size_t told = node->cluster().corruption_reports().size();
    if (is_cut) {
      std::filesystem::resize_file(file, 4096L * 10);
    } else {
      std::ofstream(file, std::ios::binary) << file_content(node->directory() + "/second.db");
    }
    for (int i = 0; i < 2; i++) {
      writer.run("UPDATE t SET x = randomblob(3000) WHERE id < 30");
      leader->checkpoint();  // no member has the old pages any more
    }
    CHECK(comes_true([this, told] {
      (void)node->database().file_watcher().check();
      return node->cluster().corruption_reports().size() > told && was_told("another program overwrote");
    }));
    catch_up();
    CHECK(comes_true(
        [this] { return is_equal() && is_served() && node->database().file_watcher().check().is_ok(); }));
    check_whole();
    STRCMP_EQUAL("", node->cluster().difference().c_str());
  }
}

TEST(Resync, B9_a_copy_that_is_quarantined_again_as_soon_as_it_is_served_comes_anew_again) {
  Database& database = node->database();
  const Status reason(Code::kCorrupt, "it differs");
  catch_up();
  database.quarantine(reason.message());
  // The replacement ends with a check of the file.
  interleave([this, &database, reason](std::string_view) {
    if (!database.availability()) return false;
    node->storage().database_set().quarantine(database, reason);
    return true;
  });
  node->storage().database_set().quarantine(database, reason);
  check_heals();
}

TEST(Resync, A9_a_file_that_is_overwritten_right_after_a_check_is_not_repaired_page_by_page) {
  catch_up();
  CHECK(node->database().file_watcher().check().is_ok());
  std::filesystem::resize_file(file_path(), 4096L * 60);
  node->storage().verifier().suspect();
  check_heals();
  CHECK(was_told("another program overwrote"));
}

TEST(Resync, A9_an_older_copy_of_the_same_database_is_written_over_the_file) {
  const std::string older = file_content(file_path());
  Sql(*leader).run("UPDATE t SET x = randomblob(3000) WHERE id = 3");
  leader->checkpoint();
  catch_up();
  check_heals();
  std::fstream(file_path(), std::ios::binary | std::ios::in | std::ios::out) << older;
  node->storage().verifier().suspect();
  check_heals();
}

TEST(Resync, A9_a_file_that_is_truncated_and_deleted) {
  catch_up();
  std::filesystem::resize_file(file_path(), 4096L * 10);
  std::filesystem::remove(file_path());
  node->storage().database_set().quarantine(node->database(), {Code::kCorrupt, "it differs"});
  check_heals();
}

TEST(Resync, A9_a_file_that_is_truncated_while_its_new_copy_is_written) {
  catch_up();
  Sql(*leader).run("UPDATE t SET x = randomblob(3000) WHERE id = 3");
  leader->checkpoint();
  truncate_before([](std::string_view call) { return call == "write"; }, 1, 20);
  node->storage().database_set().quarantine(node->database(), {Code::kCorrupt, "it differs"});
  check_heals();
}

TEST(Resync, A9_a_file_that_is_emptied_at_any_moment_of_a_checkpoint) {
  check_heals_at_every_moment_of_a_checkpoint(0);
}

// Page 1 and the pages of the checkpoint stay, and the checkpoint gives the file its size again.
TEST(Resync, A9_a_file_that_loses_its_end_at_any_moment_of_a_checkpoint) {
  check_heals_at_every_moment_of_a_checkpoint(20);
}

TEST(Resync, B9_until_then_the_others_continue_and_this_one_says_why_it_does_not) {
  std::unique_ptr<TestNode> late;
  TemporaryDirectory late_directory;
  late = std::make_unique<TestNode>(late_directory.path());
  node->cluster().set_other(&late->storage());  // this node has no copy to export
  Sql reader(*node);
  reader.run("BEGIN");
  reader.run("SELECT count(*) FROM t");
  spoil(11);
  Sql writer(*leader);
  Sql second_writer(*leader, "second.db");
  writer.run("UPDATE t SET x = randomblob(3000)");
  second_writer.run("INSERT INTO t VALUES('goes on')");
  catch_up();
  CHECK(comes_true([this] { return is_equal("second.db"); }));
  Sql sql(*node);
  CHECK_EQUAL(codec::kSnapshotLost, sql.attempt("SELECT count(*) FROM t"));
  STRCMP_CONTAINS("is unavailable on this node until it has been fetched again", sql.message().c_str());
  Sql second(*node, "second.db");
  STRCMP_EQUAL("goes on", second.value("SELECT x FROM t").c_str());
  CHECK(comes_true([this] { return node->storage().repairer().cannot_fetch(node->database()); }));
  LONGS_EQUAL(1, decode_snapshot_header(snapshot_of(*node).stream)->missing.size());
  // Older log entries are still needed until the copy is replaced.
  CHECK(node->storage().applier().durable_point().index < node->database().skipped_entry());
  node->cluster().set_other(&leader->storage());
  CHECK(comes_true([this] { return is_equal() && is_served(); }));
  check_whole();
  reader.attempt("COMMIT");
  STRCMP_EQUAL("60", reader.value("SELECT count(*) FROM t").c_str());
  node->cluster().set_other(nullptr);
}

TEST(Resync, B9_a_restarted_node_that_meets_it_in_its_log) {
  Sql writer(*leader);
  writer.run("UPDATE t SET x = randomblob(3000)");
  leader->checkpoint();
  node.reset();
  BadFiles files;
  files.make_unreadable(4096 * 10);
  node = std::make_unique<TestNode>(directory.path(), leader->cluster().log(), TransactionLimits(), files);
  node->cluster().set_other(&leader->storage());
  node->cluster().lose_leadership(false);
  CHECK(comes_true([this] { return is_equal() && is_served(); }));
  check_whole();
  node.reset();
}

TEST(Resync, B9_while_the_leader_writes_on) {
  std::atomic<bool> done{false};
  std::thread writing([&] {
    Sql writer(*leader);
    for (int i = 0; i < 300; i++) {
      writer.run("UPDATE t SET x = randomblob(2900) WHERE id % 7 = " + std::to_string(i % 7));
      if (i % 50 == 20) leader->checkpoint();
    }
    done = true;
  });
  int spoilt = 0;
  while (!done) {
    if (node->database().availability() && spoilt < 5) spoil(static_cast<uint32_t>(10 + spoilt++));
    catch_up();
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  writing.join();
  catch_up();
  CHECK(comes_true([this] { return is_equal() && is_served(); }));
  check_whole();
}

TEST(Resync, A3_a_corrupt_page_under_a_transaction_in_parts) {
  spoil(40);
  Sql writer(*leader);
  writer.run("UPDATE t SET x = randomblob(3000)");
  CHECK(leader->cluster().log().size() > node->cluster().log().size() + 5);
  catch_up();
  CHECK(comes_true([this] { return is_equal() && is_served(); }));
  check_whole();
}

TEST(Resync, A3_a_transaction_in_parts_that_is_given_up_leaves_nothing_to_wait_for) {
  spoil(40);
  Sql writer(*leader);
  writer.run("UPDATE t SET x = randomblob(3000)");
  std::vector<LogEntry> log = leader->cluster().log();
  log.pop_back();  // without the closing entry
  node->cluster().follow(log);
  CHECK(comes_true([this] { return was_told("is unavailable on this node") && is_served(); }));
  Sql sql(*node);
  STRCMP_EQUAL("180000", sql.value("SELECT sum(length(x)) FROM t").c_str());
  catch_up();
  CHECK(comes_true([this] { return is_equal() && is_served(); }));
  check_whole();
}

TEST(Resync, A6_a_copy_that_is_wrong_in_memory) {
  Sql writer(*leader);
  writer.run("UPDATE t SET x = randomblob(3000) WHERE id = 1");
  catch_up();
  CHECK(comes_true([this] { return is_equal(); }));
  SharedPage newest = node->snapshot()->frame(node->database().committed().mark.sequence).bytes();
  const_cast<Bytes&>(*newest)[100] ^= 1;
  node->storage().verifier().suspect();
  CHECK(comes_true([this] { return node->cluster().corruption_reports().size() >= 2 && is_served(); }));
  STRCMP_CONTAINS("the corruption is in memory", node->cluster().corruption_reports().front().c_str());
  check_whole();
}

TEST(Resync, A6_a_leader_hands_over_first) {
  Sql sql(*node);
  sql.run("UPDATE t SET x = 1 WHERE id = 1");
  Sql same(*leader);
  same.run("UPDATE t SET x = 1 WHERE id = 1");
  SharedPage newest = node->snapshot()->frame(node->database().committed().mark.sequence).bytes();
  const_cast<Bytes&>(*newest)[100] ^= 1;
  node->storage().verifier().suspect();
  CHECK(comes_true([this] { return node->cluster().corruption_reports().size() >= 2; }));
  CHECK_FALSE(is_served());
  CHECK_EQUAL(codec::kSnapshotLost, sql.attempt("UPDATE t SET x = 2 WHERE id = 1"));
  node->cluster().lose_leadership(false);
  CHECK(comes_true([this] { return is_served(); }));
  check_whole();
}

TEST(Resync, an_arrived_snapshot_ends_it_as_well) {
  TemporaryDirectory late_directory;
  TestNode late(late_directory.path());
  node->cluster().set_other(&late.storage());
  spoil(11);
  Sql writer(*leader);
  writer.run("UPDATE t SET x = randomblob(3000)");
  leader->checkpoint();
  catch_up();
  CHECK(comes_true([this] { return !node->database().availability().is_ok(); }));
  CHECK(receive(*node, snapshot_of(*leader)).is_ok());
  CHECK(comes_true([this] { return is_served(); }));
  check_whole();
  node->cluster().set_other(nullptr);
}

TEST(Resync, an_exported_state_stays_as_it_was) {
  Sql writer(*leader);
  writer.run("UPDATE t SET x = randomblob(3000) WHERE id > 30");
  StateExports& exports = leader->storage().responder().exports();
  const ExportedState exported = *exports.begin_repair(leader->database(), 1);
  writer.run("UPDATE t SET x = randomblob(3000)");
  leader->checkpoint();
  writer.run("DELETE FROM t");
  writer.run("VACUUM");
  leader->checkpoint();

  uint64_t checksum = 0;
  for (uint32_t number = 1; number <= exported.state.page_count; number++) {
    Result<Bytes> page = exports.answer(ExportedPages{exported.export_id, {number}});
    if (!page) FAIL(page.status().message().c_str());
    checksum ^= codec::page_hash(number, *page);
  }
  CHECK(checksum == exported.state.checksum);
}

TEST(Resync, a_state_that_is_not_there_yet_is_not_exported) {
  StateExports& exports = leader->storage().responder().exports();
  const uint64_t newest = leader->database().committed().mark.index;
  CHECK(exports.begin_repair(leader->database(), newest).is_ok());
  CHECK(exports.begin_repair(leader->database(), newest + 1).status().code() == Code::kNotFound);
}

TEST(Resync, an_export_refuses_unknown_pages_and_expires) {
  StateExports& exports = leader->storage().responder().exports();
  const auto [id, state] = *exports.begin_repair(leader->database(), 1);
  for (const uint32_t number : {0U, state.page_count + 1})
    CHECK(exports.answer(ExportedPages{id, {number}}).status().code() == Code::kInvalid);
  CHECK(exports.answer(PageHashes{id, {1}}).status().code() == Code::kInvalid);
  CHECK(exports.answer(RangeHashes{id, UINT32_MAX, 2}).status().code() == Code::kInvalid);

  CHECK(exports.answer(RangeHashes{id, 0, 1}).is_ok());
  exports.expire(Clock::now() + StateExports::kIdleTime);
  CHECK(exports.answer(RangeHashes{id, 0, 1}).status().code() == Code::kNotFound);
}

TEST(Resync, a_copy_follows_a_database_that_shrinks_and_grows_between_attempts) {
  const std::array changes{"UPDATE t SET x = 1 WHERE id = 1", "DELETE FROM t WHERE id > 10; VACUUM",
                           "UPDATE t SET x = randomblob(7000)",
                           "INSERT INTO t(x) SELECT zeroblob(9000) FROM t"};
  std::atomic<size_t> exports{0};
  node->cluster().at_answer([&](const Question& question, Result<Bytes>&) {
    if (!std::holds_alternative<BeginExport>(question) || exports >= changes.size()) return;
    Sql(*leader).run(changes[exports++]);
    node->database().skip_entry(leader->database().committed().mark.index);
  });
  catch_up();
  node->storage().database_set().quarantine(node->database(), {Code::kCorrupt, "it differs"});

  CHECK(comes_true([&] { return exports == changes.size() && is_equal() && is_served(); }));
  check_whole();
}
