// Databases that are stored page by page while their program keeps the holder from an easy read: with long transactions, fast writers,
// restores, many small databases, and sizes beyond the limit of ordinary files.
#include <CppUTest/TestHarness.h>

#include <fstream>

#include "tests/extension/programs/files/database_cluster.h"

namespace dqlite::launcher::files::test {
namespace {

struct BusyCluster : DatabaseCluster {
  void commit(const std::string& script) {
    program->run(script);
    must_work(holder->flush());
  }
  int64_t stored_number(const char* sql) { return value_of(holder->database.number(sql)); }
  [[nodiscard]] uint64_t comparisons() const { return holder->recorder->databases().comparisons(); }

  // Returns the content of the closed database after transaction 2, and leaves it open after transaction 4, with all of that checkpointed.
  std::string back_up_and_continue() {
    start();
    commit(large_transaction(2));
    commit(SqliteProcess::kClose);
    std::string backup = content_at(first.files / "db");
    commit(transaction(3, "DELETE FROM item WHERE id % 2 = 0;"));
    commit("PRAGMA wal_checkpoint(TRUNCATE)");
    commit(transaction(4, "") + "PRAGMA wal_checkpoint(FULL);");
    return backup;
  }

  static size_t open_descriptors() {
    return std::distance(fs::directory_iterator("/proc/self/fd"), fs::directory_iterator());
  }
};

}  // namespace

TEST_GROUP_BASE(FilesBusyDatabases, BusyCluster){};

// --- fast writers ---

TEST(FilesBusyDatabases, a_page_that_changes_while_a_moment_is_read_is_sent_only_once) {
  first.limits.transaction_bytes = 64 << 10;
  start();
  commit(transaction(
      2,
      "CREATE TABLE filler AS WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < 2000) "
      "SELECT randomblob(4000) AS data FROM s;"));
  const int64_t pages = stored_number("SELECT count(*) FROM page");
  const int64_t last_chunk = stored_number("SELECT max(id) FROM chunk");

  int number = 2;
  const auto rewrite = [&] {
    number++;
    program->run(transaction(number, "UPDATE filler SET data = randomblob(4000);"));
  };
  rewrite();
  before_step = [&, steps = 0]() mutable {
    if (++steps % 4000 == 0 && number < 7) rewrite();
  };
  must_work(holder->flush());
  before_step = {};

  CHECK(stored_transaction() > 4);
  CHECK(stored_number("SELECT max(id) FROM chunk") - last_chunk <= pages);
  CHECK_FALSE(fs::exists(first.state.string() + ".spool"));
}

TEST(FilesBusyDatabases, pages_that_cannot_wait_on_the_disk_fail_the_flush_and_are_stored_later) {
  first.limits.transaction_bytes = 16 << 10;
  start();
  program->run(large_transaction(2) + "PRAGMA wal_checkpoint(TRUNCATE);");
  fs::create_directory(first.state.string() + ".spool");
  CHECK_FALSE(holder->flush().is_ok());
  LONGS_EQUAL(1, stored_transaction());

  fs::remove(first.state.string() + ".spool");
  must_work(holder->flush());
  LONGS_EQUAL(2, stored_transaction());
}

TEST(FilesBusyDatabases, a_database_at_a_commit_is_never_given_up) {
  first.pages->read_timeout = {};
  start("other");
  commit(large_transaction(2));

  int number = 2;
  before_step = [&, steps = 0]() mutable {
    if (++steps % 20 == 0 && number < 40)
      program->run(large_transaction(++number) + "PRAGMA wal_checkpoint(TRUNCATE);");
  };
  program->run(transaction(++number));
  must_work(holder->flush());
  before_step = {};
  CHECK(stored_transaction("other") > 3);
  CHECK(holder->unprotected().empty());
}

// --- hot journals ---

TEST(FilesBusyDatabases, an_open_transaction_with_a_journal_delays_nothing_and_is_not_stored) {
  start("db", "DELETE");
  int number = 1;
  for (const std::string mode : {"DELETE", "TRUNCATE", "PERSIST", "PERSIST; PRAGMA synchronous = OFF"}) {
    // The holder sees this commit only when the next transaction has overwritten its pages.
    program->run("PRAGMA journal_mode = " + mode + ";" + large_transaction(++number));
    program->run(kSpillUncommitted);
    must_work(holder->recorder->flush(Clock::now()));
    LONGS_EQUAL(number, stored_transaction());
  }
  commit(transaction(++number));
  LONGS_EQUAL(number, stored_transaction());
}

TEST(FilesBusyDatabases,
     a_page_that_a_transaction_overwrites_just_before_it_is_read_is_taken_from_the_journal) {
  start("db", "DELETE");
  for (int number = 2; number < 30; number++) {
    program->run(large_transaction(number));
    CHECK_FALSE(program->start(kSpillUncommitted, {SqliteProcess::kSync, 4}));
    bool has_resumed = false;
    before_step = [&, steps_left = 3 * number]() mutable {
      if (steps_left-- == 0) has_resumed = program->resume().has_value();
    };
    must_work(holder->flush());
    before_step = {};
    LONGS_EQUAL(number, stored_transaction());
    if (!has_resumed) program->resume();
  }
}

TEST(FilesBusyDatabases, a_killed_writer_makes_no_machine_send_or_set_aside_its_database) {
  start("db", "DELETE");
  commit(large_transaction(2));
  const int64_t last_chunk = stored_number("SELECT max(id) FROM chunk");
  kill_within_transaction();
  holder->stop();
  CHECK(is_paged());

  holder.emplace(first).hold();
  LONGS_EQUAL(last_chunk, stored_number("SELECT max(id) FROM chunk"));
  CHECK(files_in(first.files) == first.stored_files());
  LONGS_EQUAL(2, stored_transaction());
  CHECK(first.contents_aside().empty());
}

// --- the program's own restore ---

TEST(FilesBusyDatabases, a_backup_that_is_copied_over_an_open_database_is_stored) {
  const std::string backup = back_up_and_continue();
  write_file(first.files / "db", backup);
  must_work(holder->flush());
  commit(SqliteProcess::kClose);
  LONGS_EQUAL(2, stored_transaction());
}

TEST(FilesBusyDatabases, a_copy_that_stays_open_is_noticed_when_an_old_wal_is_deleted) {
  first.pages->old_wal_age_per_byte = {};
  const std::string backup = back_up_and_continue();
  std::ofstream copy(first.files / "db");
  copy << backup << std::flush;
  must_work(holder->flush());
  commit(SqliteProcess::kClose);
  LONGS_EQUAL(2, stored_transaction());
}

TEST(FilesBusyDatabases, the_last_close_of_a_young_wal_needs_no_comparison) {
  start();
  commit(SqliteProcess::kClose);
  commit(transaction(2));
  const uint64_t before = comparisons();
  commit(SqliteProcess::kClose);
  LONGS_EQUAL(before, comparisons());
}

TEST(FilesBusyDatabases, the_daily_comparison_holds_no_response_unless_it_finds_a_difference) {
  start();
  commit(transaction(2, kAddBallast) + "PRAGMA wal_checkpoint(TRUNCATE);");
  commit(transaction(3, ""));
  const Deadline tomorrow = Clock::now() + std::chrono::hours(25);
  const auto compare_all = [&](Deadline now) {
    for (int part = 0; part < 3; part++) holder->recorder->review(now);
    holder->recorder->notice_changes();
  };
  compare_all(tomorrow);
  CHECK_FALSE(holder->recorder->has_changes());

  std::fstream file(first.files / "db", std::ios::in | std::ios::out);
  file.seekp(-100, std::ios::end) << "changed" << std::flush;
  must_work(holder->flush());
  CHECK(first.stored_files().at("db").find("changed") == std::string::npos);
  compare_all(tomorrow + std::chrono::hours(25));
  must_work(holder->flush());
  CHECK(first.stored_files().at("db").find("changed") != std::string::npos);
}

// --- small databases ---

TEST(FilesBusyDatabases, a_small_open_database_takes_the_form_where_pages_are_in_use) {
  start("other");
  CHECK(is_paged("other"));
  LONGS_EQUAL(1, stored_transaction("other"));
}

TEST(FilesBusyDatabases, a_small_database_that_shows_no_commit_is_an_ordinary_file_again) {
  first.pages->read_timeout = {};
  start("other", "DELETE");
  CHECK(is_paged("other"));

  commit("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = OFF;" + transaction(2));
  commit(transaction(3));
  CHECK_FALSE(is_paged("other"));
  LONGS_EQUAL(3, stored_transaction("other"));
  CHECK(holder->unprotected().empty());
}

TEST(FilesBusyDatabases, a_database_whose_creation_is_rolled_back_is_an_empty_file) {
  holder.emplace(first).hold();
  program.emplace(first.files / "db");
  CHECK_FALSE(program->start(transaction(1), {SqliteProcess::kSync, 2}));
  CHECK(holder->recorder->flush(Clock::now()).code() == Code::kTimeout);

  program.emplace(first.files / "db").run("SELECT count(*) FROM sqlite_schema");
  must_work(holder->recorder->flush(Clock::now()));
  CHECK(first.stored_files() == Files({{"db", ""}}));
}

TEST(FilesBusyDatabases, closed_databases_keep_no_descriptors) {
  holder.emplace(first).hold();
  const size_t before = open_descriptors();
  for (int number = 0; number < 5; number++) {
    create("tenant" + std::to_string(number));
    must_work(holder->flush());
    commit(SqliteProcess::kClose);
    program.reset();
  }
  CHECK(is_paged("tenant0"));
  LONGS_EQUAL(before, open_descriptors());

  holder.emplace(first).hold();
  LONGS_EQUAL(before, open_descriptors());
  program.emplace(first.files / "tenant0");
  commit(transaction(2));
  LONGS_EQUAL(2, stored_transaction("tenant0"));
}

// --- large databases ---

TEST(FilesBusyDatabases,
     a_database_above_the_limit_of_files_is_stored_in_a_format_that_older_launchers_refuse) {
  first.limits.file_bytes = second.limits.file_bytes = kLargeBytes;
  start();
  LONGS_EQUAL(2, first.store_format());

  commit(large_transaction(2) + "PRAGMA wal_checkpoint(TRUNCATE);");
  LONGS_EQUAL(3, first.store_format());
  LONGS_EQUAL(2, successor_transaction());
  program.reset();
  holder.emplace(first).hold();
  CHECK(first.marks().empty() && first.contents_aside().empty());

  program.emplace(first.files / "db");
  commit(transaction(3, "DELETE FROM item;") + "VACUUM;");
  LONGS_EQUAL(2, first.store_format());
}

TEST(FilesBusyDatabases, a_database_that_outgrows_the_store_is_marked_until_it_shrinks) {
  first.limits.total_bytes = kLargeBytes;
  start();
  commit(large_transaction(2));
  CHECK(first.marks().at("db") == Cause::kTooLarge);
  LONGS_EQUAL(1, stored_transaction());

  program.reset();
  holder.emplace(first).hold();
  LONGS_EQUAL(2, transaction_in(first.files));
  CHECK(first.marks().at("db") == Cause::kTooLarge);

  program.emplace(first.files / "db");
  commit(transaction(3, "DELETE FROM item;") + "VACUUM; PRAGMA wal_checkpoint(TRUNCATE);");
  CHECK(first.marks().empty());
  LONGS_EQUAL(3, stored_transaction());
}

// --- excluded databases ---

TEST(FilesBusyDatabases, excluding_a_database_excludes_its_side_files_but_no_directory) {
  first.patterns = second.patterns = {"log.db"};
  fs::create_directory(first.files / "log.db-journal");
  write_file(first.files / "log.db-journal/a", "stored");
  write_file(second.files / "log.db-wal", "own");
  holder.emplace(first).hold();
  for (const char* name : {"log.db", "log.db-wal", "log.db-shm"})
    write_file(first.files / name, "not stored");
  holder->recorder->notice_changes();
  CHECK_FALSE(holder->recorder->has_changes());

  Process(second).hold();
  CHECK(first.stored_files() == Files({{"log.db-journal/a", "stored"}}));
  CHECK(files_in(second.files) == Files({{"log.db-journal/a", "stored"}, {"log.db-wal", "own"}}));
}

// Version 0.30.0 has stored them. The test gets the same state by changing the stored options.
TEST(FilesBusyDatabases,
     stored_side_files_of_an_excluded_database_are_moved_aside_except_on_their_own_machine) {
  first.patterns = second.patterns = {"*.db"};
  const std::string selection = Process(first).tree.selection().text();
  first.patterns = second.patterns = {};
  write_file(first.files / "log.db-wal", "of the first");
  holder.emplace(first).hold();
  wait_for_file_clock();
  must_work(Process(second).update());
  must_work(holder->database.run("UPDATE head SET selection = ?", {selection}));

  first.patterns = second.patterns = {"*.db"};
  create("log.db2");
  program->run(SqliteProcess::kClose);
  fs::rename(first.files / "log.db2", second.files / "log.db");
  holder.emplace(second).hold();
  CHECK_FALSE(fs::exists(second.files / "log.db-wal"));
  CHECK(fs::exists(second.files / "log.db"));
  CHECK(second.contents_aside() == Contents({"of the first"}));
  CHECK(first.stored_files().empty());

  must_work(Process(first).update());
  CHECK(files_in(first.files) == Files({{"log.db-wal", "of the first"}}));
}

}  // namespace dqlite::launcher::files::test
