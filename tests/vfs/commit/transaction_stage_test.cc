// Fragments arrive at a follower. They are staged until their set is closed, whatever restarts,
// checkpoints and snapshots come in between.

#include <algorithm>
#include <future>

#include "codec/command.h"
#include "tests/vfs/commit/fragments_fixture.h"
#include "tests/vfs/replica/sent_snapshot.h"

using namespace dqlite;
using namespace dqlite::vfs;
using namespace dqlite::vfs::test;

TEST_GROUP_BASE(TransactionStage, PartsFixture){};

TEST(TransactionStage, A3_a_change_of_the_same_database_ends_a_set_that_nobody_aborted) {
  // The log has the fragments of one set, and then a transaction that depends on the same entry as they do.
  const std::vector<LogEntry> log = log_with_parts();
  std::vector<LogEntry> other;
  {
    auto node = node_in(third, {log.begin(), log.begin() + 4});
    Sql sql(*node);
    sql.run("UPDATE t SET x = 'new'");
    other = node->cluster().log();
  }
  auto follower = node_in(elsewhere);
  CHECK_TRUE(apply(*follower, log, 1, 6).is_ok());
  CHECK_EQUAL(4U, follower->storage().applier().transaction_boundary().index);
  CHECK_TRUE(
      follower->storage().applier().apply(7, log[5].term, *other.back().payload, std::nullopt).is_ok());
  follower->storage().applier().applied(7, log[5].term);
  check_at_boundary(*follower);
  STRCMP_EQUAL("1|3\n", rows(*follower).c_str());
}

TEST(TransactionStage, A3_a_crash_after_any_entry_leaves_the_old_state_and_the_rest_of_the_log_completes_it) {
  const std::vector<LogEntry> log = log_with_parts();
  for (size_t entries = 5; entries < log.size(); entries++) {
    TemporaryDirectory where;
    {
      auto follower = node_in(where);
      CHECK_TRUE(apply(*follower, log, 1, entries).is_ok());
      checkpoint(*follower, "app.db", entries);
      CHECK_EQUAL(4U, follower->storage().applier().durable_point().index);
    }
    // After a restart the log begins behind the entries that the node no longer needed.
    auto follower = node_in(where);
    STRCMP_EQUAL("1|3\n", rows(*follower).c_str());
    CHECK_TRUE(apply(*follower, log, 5, log.size()).is_ok());
    STRCMP_EQUAL("18|66303\n", rows(*follower).c_str());
    CHECK_FALSE(follower->databases().files().list(where.path() + "/dqlite-node")->empty());
  }
}

TEST(TransactionStage, A3_a_checkpoint_of_another_database_between_parts_keeps_the_parts_in_the_log) {
  std::vector<LogEntry> log;
  {
    auto node = node_in(directory);
    Sql sql(*node);
    Sql other(*node, "other.db");
    sql.run(kSchema);
    other.run(kSchema);
    std::future<int> code = commit_while_paused(*node, sql);
    const size_t before = node->cluster().proposals();
    node->cluster().commit_one();
    node->cluster().commit_one();
    node->cluster().wait_proposed(before + 2);
    std::future<int> between = std::async(
        std::launch::async, [&other] { return other.attempt("INSERT INTO t VALUES(1, 'between')"); });
    node->cluster().wait_proposed(before + 3);
    node->cluster().resume();
    check_code(SQLITE_OK, between);
    check_code(SQLITE_OK, code);
    log = node->cluster().log();
  }
  const Kinds kinds = kinds_of(log);
  const size_t between = kinds.find('t', kinds.find('p')) + 1;
  const size_t before_parts = kinds.find('p');
  CHECK(between > 1 && between < log.size());
  {
    auto follower = node_in(elsewhere);
    CHECK_TRUE(apply(*follower, log, 1, between).is_ok());
    checkpoint(*follower, "other.db", between);
    checkpoint(*follower, "app.db", between);
    CHECK_EQUAL(before_parts, follower->storage().applier().durable_point().index);
  }
  auto follower = node_in(elsewhere);
  CHECK_TRUE(apply(*follower, log, before_parts + 1, log.size()).is_ok());
  STRCMP_EQUAL("17|66300\n", rows(*follower).c_str());
  STRCMP_EQUAL("1|7\n", rows(*follower, "other.db").c_str());
}

TEST(TransactionStage, A3_a_snapshot_between_parts_lets_its_receiver_get_all_of_them_from_the_log) {
  const std::vector<LogEntry> log = log_with_parts();
  auto sender = node_in(elsewhere);
  CHECK_TRUE(apply(*sender, log, 1, 7).is_ok());
  checkpoint(*sender, "app.db", 7);
  auto receiver = node_in(third);
  CHECK_TRUE(apply(*receiver, log, 1, 6).is_ok());  // a snapshot replaces these fragments
  const SentSnapshot snapshot = snapshot_of(*sender);
  CHECK_EQUAL(4U, snapshot.reader->last().index);
  CHECK_TRUE(receive(*receiver, snapshot).is_ok());
  check_at_boundary(*receiver);
  CHECK_TRUE(apply(*receiver, log, 5, log.size()).is_ok());
  STRCMP_EQUAL("18|66303\n", rows(*receiver).c_str());
}

TEST(TransactionStage, A3_a_snapshot_that_cannot_be_installed_for_now_leaves_the_parts_that_came) {
  const std::vector<LogEntry> log = log_with_parts();
  auto sender = node_in(elsewhere);
  CHECK_TRUE(apply(*sender, log, 1, 7).is_ok());
  checkpoint(*sender, "app.db", 7);
  auto receiver = node_in(third);
  CHECK_TRUE(apply(*receiver, log, 1, 6).is_ok());
  checkpoint(*receiver, "app.db", 3);  // with content in its file, the installation needs a journal
  faults.journals_full = true;
  CHECK_TRUE(finish_plain_stream(*receiver, plain_stream_of(*sender)).code() == Code::kFull);
  faults.journals_full = false;
  // The node continues with its own log.
  CHECK_EQUAL(4U, receiver->storage().applier().transaction_boundary().index);
  CHECK_TRUE(apply(*receiver, log, 7, log.size()).is_ok());
  STRCMP_EQUAL("18|66303\n", rows(*receiver).c_str());
}

TEST(TransactionStage, A5_parts_of_what_is_in_the_file_are_skipped) {
  const std::vector<LogEntry> log = log_with_parts();
  {
    auto follower = node_in(elsewhere);
    CHECK_TRUE(apply(*follower, log, 1, log.size()).is_ok());
    checkpoint(*follower, "app.db", log.size());
    CHECK_EQUAL(log.size(), follower->storage().applier().durable_point().index);
  }
  // The rest of the log may begin with any of these entries.
  for (size_t begin = 5; begin <= log.size(); begin++) {
    auto follower = node_in(elsewhere);
    const size_t writes = faults.writes;
    CHECK_TRUE(apply(*follower, log, begin, log.size()).is_ok());
    CHECK_EQUAL(writes, faults.writes);
    check_at_boundary(*follower);
    STRCMP_EQUAL("18|66303\n", rows(*follower).c_str());
  }
}

TEST(TransactionStage, A3_a_closing_entry_without_all_of_its_parts_is_found_out) {
  const std::vector<LogEntry> log = log_with_parts();
  for (size_t missing = 5; missing < log.size(); missing++) {
    TemporaryDirectory where;
    auto follower = node_in(where);
    CHECK_TRUE(apply(*follower, log, 1, missing - 1).is_ok());
    CHECK_TRUE(apply(*follower, log, missing + 1, log.size() - 1).is_ok());
    const uint64_t before = follower->database().committed().mark.index;
    CHECK_TRUE(apply(*follower, log, log.size(), log.size()).is_ok());
    const Status status = follower->database().availability();
    CHECK_TRUE(status.code() == Code::kCorrupt);
    STRCMP_CONTAINS("completes a transaction of 6 parts", status.message().c_str());
    CHECK_EQUAL(before, follower->database().committed().mark.index);
  }
}

TEST(TransactionStage, a_part_that_does_not_fit_this_copy_is_found_out_before_it_takes_effect) {
  const std::vector<LogEntry> log = log_with_parts();
  const auto altered = [&](size_t entry, const std::function<void(codec::TransactionFragment&)>& alter) {
    TemporaryDirectory where;
    auto follower = node_in(where);
    CHECK_TRUE(apply(*follower, log, 1, entry - 1).is_ok());
    Result<codec::Command> command = codec::decode(*log[entry - 1].payload);
    alter(std::get<codec::TransactionFragment>(*command));
    const Bytes payload = codec::encode(*command);
    const Status applied =
        follower->storage().applier().apply(entry, log[entry - 1].term, payload, std::nullopt);
    CHECK_TRUE(applied.is_ok());
    const Status listed = follower->databases().catalog().check_complete();
    const Status status = listed ? follower->database().availability() : listed;
    CHECK_TRUE(status.code() == Code::kCorrupt);
    return status.message();
  };
  STRCMP_CONTAINS("checksum mismatch before",
                  altered(6, [](auto& part) { part.change.checksum_before ^= 1; }).c_str());
  STRCMP_CONTAINS("checksum mismatch after",
                  altered(6, [](auto& part) { part.change.checksum_after ^= 1; }).c_str());
  STRCMP_CONTAINS("after page", altered(6, [](auto& part) { part.change.pages[0].page_number = 1; }).c_str());
  STRCMP_CONTAINS("database with ID 77", altered(5, [](auto& part) { part.change.database = 77; }).c_str());
}

TEST(TransactionStage, a_node_whose_disk_is_full_waits_for_space) {
  const std::vector<LogEntry> log = log_with_parts();
  limits.space_interval = std::chrono::milliseconds(1);
  auto follower = node_in(elsewhere);
  CHECK_TRUE(apply(*follower, log, 1, 4).is_ok());
  faults.full = true;
  const size_t writes = faults.writes;
  auto applied = std::async(std::launch::async, [&] { return apply(*follower, log, 5, log.size()); });
  const auto is_done = [&] { return applied.wait_for(std::chrono::seconds(0)) == std::future_status::ready; };
  while (faults.writes < writes + 500 && !is_done()) std::this_thread::yield();
  STRCMP_CONTAINS("No space left", follower->storage().applier().apply_waits_for().c_str());
  faults.full = false;
  CHECK_TRUE(applied.get().is_ok());
  STRCMP_EQUAL("", follower->storage().applier().apply_waits_for().c_str());
  STRCMP_EQUAL("18|66303\n", rows(*follower).c_str());
}

TEST(TransactionStage, a_node_that_ends_waits_for_no_space) {
  const std::vector<LogEntry> log = log_with_parts();
  auto follower = node_in(elsewhere);
  CHECK_TRUE(apply(*follower, log, 1, 4).is_ok());
  faults.full = true;
  auto applied = std::async(std::launch::async, [&] { return apply(*follower, log, 5, log.size()); });
  while (follower->storage().applier().apply_waits_for().empty()) std::this_thread::yield();
  follower->cluster().set_node_state(NodeState::kFailed);
  const bool has_ended = applied.wait_for(std::chrono::seconds(20)) == std::future_status::ready;
  faults.full = false;
  CHECK_TRUE(has_ended);
  CHECK_TRUE(applied.get().code() == Code::kFull);
  STRCMP_EQUAL("", follower->storage().applier().apply_waits_for().c_str());
}

TEST(TransactionStage, what_is_short_in_the_log_and_large_here_is_spilled_too) {
  std::vector<LogEntry> log = log_with_parts();
  {
    auto node = node_in(third, log);
    Sql sql(*node);
    sql.run("UPDATE t SET x = CAST(substr(x, 1, length(x) - 1) || 'z' AS BLOB) WHERE id <> 1000");
    log = node->cluster().log();
  }
  CHECK_EQUAL('t', kinds_of(log).back());
  auto follower = node_in(elsewhere);
  CHECK_TRUE(apply(*follower, log, 1, log.size() - 1).is_ok());
  const size_t writes = faults.writes;
  CHECK_TRUE(apply(*follower, log, log.size(), log.size()).is_ok());
  CHECK(faults.writes > writes);
  STRCMP_EQUAL("18|66303\n", rows(*follower).c_str());
  Sql reader(*follower);
  STRCMP_EQUAL("ok", reader.value("PRAGMA integrity_check").c_str());
}

TEST(TransactionStage, what_was_sent_in_parts_is_checkpointed_from_the_spill_file) {
  const std::vector<LogEntry> log = log_with_parts();
  auto follower = node_in(elsewhere);
  CHECK_TRUE(apply(*follower, log, 1, log.size()).is_ok());
  faults.corrupt = true;
  const auto deadline = std::chrono::steady_clock::now() + std::chrono::seconds(5);
  const Status refused = follower->database().checkpoint(log.size(), deadline).status();
  CHECK_TRUE(refused.code() == Code::kCorrupt);
  faults.corrupt = false;
  checkpoint(*follower, "app.db", log.size());
  CHECK_EQUAL(0U, follower->database().wal_size().frames);
  STRCMP_EQUAL("18|66303\n", rows(*follower).c_str());
}
