// SQLite databases that are stored page by page: how the holder follows them, and how they enter and leave that form.
#include <CppUTest/TestHarness.h>
#include <poll.h>

#include <fstream>

#include "tests/extension/programs/files/database_cluster.h"

namespace dqlite::launcher::files::test {

TEST_GROUP_BASE(FilesDatabases, DatabaseCluster){
    // Checks at each step of a flush that the store has one whole version of the database, in one form.
    void flush_and_watch(const std::string& name, int before, int after){before_step = [&] {
      const Files stored = first.stored_files();
      const int number = value_of(last_transaction(stored, name));
      CHECK(number == before || number == after);
      CHECK_FALSE(is_paged(name) && (stored.contains(name + "-wal") || stored.contains(name + "-shm")));
    };
must_work(holder->flush());
before_step = {};
LONGS_EQUAL(after, stored_transaction(name));
}  // namespace dqlite::launcher::files::test
void commit_and_flush(int number) {
  program->run(transaction(number));
  must_work(holder->flush());
}
}
;

// --- rule 10 ---

TEST(FilesDatabases, half_a_transaction_of_a_program_that_died_with_its_launcher_is_not_published) {
  start("db", "MEMORY");
  holder.reset();
  program->run(large_transaction(2));
  kill_within_transaction();
  first.program_end = ProgramEnd::kUnseen;
  CHECK(first.choose({.aside_directory = "", .keys = {"."}}).conflicts.size() == 1);

  Process(first).hold();
  LONGS_EQUAL(1, stored_transaction());
  LONGS_EQUAL(1, transaction_in(first.files));
}

TEST(FilesDatabases, the_last_commit_of_a_program_that_has_exited_in_an_outage_is_published) {
  start("db", "MEMORY");
  holder.reset();
  program->run(transaction(2));
  program.reset();

  Process(first).hold();
  LONGS_EQUAL(2, stored_transaction());
}

TEST(FilesDatabases, the_last_commit_in_the_wal_of_a_program_that_died_with_its_launcher_is_published) {
  start();
  holder.reset();
  program->run(transaction(2));
  kill_within_transaction();
  first.program_end = ProgramEnd::kUnseen;

  Process(first).hold();
  LONGS_EQUAL(2, stored_transaction());
}

// --- rule 15 ---

TEST(FilesDatabases, the_programs_database_is_stored_at_any_size_and_without_its_side_files) {
  start();
  commit_and_flush(2);

  CHECK(is_paged());
  LONGS_EQUAL(1, first.stored_files().size());
  LONGS_EQUAL(2, successor_transaction());
  CHECK_FALSE(holder->recorder->has_changes());
}

TEST(FilesDatabases, another_database_enters_the_form_in_one_publication_when_it_is_open_and_large) {
  first.pages->program_database.clear();
  start("other");
  CHECK_FALSE(is_paged("other"));
  CHECK(first.stored_files().contains("other-wal"));
  LONGS_EQUAL(1, value_of(holder->database.number("PRAGMA user_version")));

  program->run(large_transaction(2) + "PRAGMA wal_checkpoint;");
  program->run(transaction(3));
  flush_and_watch("other", 1, 3);
  CHECK(is_paged("other"));
  LONGS_EQUAL(1, first.stored_files().size());
}

TEST(FilesDatabases, a_large_wal_makes_a_small_database_enter_the_form) {
  first.pages->program_database.clear();
  start("other");
  program->run(large_transaction(2));
  flush_and_watch("other", 1, 2);
  CHECK(is_paged("other"));
}

TEST(FilesDatabases, a_database_leaves_the_form_in_one_publication_with_its_hot_journal) {
  start("db", "DELETE");
  program->run(large_transaction(2));
  must_work(holder->flush());
  kill_within_transaction();

  // Its outcome depends on a super-journal now.
  std::ofstream(first.files / "db-journal", std::ios::app) << "\xd9\xd5\x05\xf9\x20\xa1\x63\xd7";
  CHECK(holder->recorder->flush(Clock::now()).code() == Code::kTimeout);
  holder->recorder->close_files();
  flush_and_watch("db", 2, 2);
  CHECK_FALSE(is_paged());
  CHECK(first.stored_files().contains("db-journal"));
}

TEST(FilesDatabases, the_pages_of_a_database_that_is_replaced_by_another_file_are_deleted) {
  start();
  program->run(SqliteProcess::kClose);
  write_file(first.files / "db", "no database");
  must_work(holder->flush());

  CHECK(first.stored_files() == Files({{"db", "no database"}}));
  while (value_of(holder->recorder->do_background_work())) {
  }
  LONGS_EQUAL(0, value_of(holder->database.number("SELECT count(*) FROM page")));
  LONGS_EQUAL(1, value_of(holder->database.number("SELECT count(*) FROM chunk")));
}

TEST(FilesDatabases, the_form_is_not_used_before_the_cluster_supports_it) {
  first.pages->enable = [] { return Status(Code::kUnsupported, "a member is too old"); };
  start();
  CHECK_FALSE(is_paged());

  program->run(transaction(2, kAddBallast));
  must_work(holder->flush());
  LONGS_EQUAL(1, stored_transaction());
  CHECK_FALSE(is_paged());
  CHECK(first.marks().at("db") == Cause::kLargeOpenDatabase);
}

TEST(FilesDatabases, a_commit_is_stored_while_the_holder_finds_that_it_cannot_use_the_form) {
  first.pages->enable = [] { return Status(Code::kUnsupported, "a member is too old"); };
  start();
  program->run("PRAGMA wal_checkpoint(TRUNCATE)");

  bool has_committed = true;
  for (int step = 0, number = 2; has_committed; step++, number++) {
    must_work(holder->flush());
    holder->recorder->read_again("./db");
    has_committed = false;
    before_step = [&, steps_left = step]() mutable {
      if (steps_left-- == 0) has_committed = program->start(transaction(number, "")).has_value();
    };
    must_work(holder->flush());
    before_step = {};

    must_work(holder->flush());
    LONGS_EQUAL(has_committed ? number : number - 1, stored_transaction());
    program->run("PRAGMA wal_checkpoint(TRUNCATE)");
  }
}

// --- following ---

TEST(FilesDatabases, a_growing_file_and_a_database_are_stored_as_of_one_moment) {
  start();
  std::ofstream log(first.files / "log");
  log << std::string(kLargeBytes, '.') << '1' << std::flush;
  must_work(holder->flush());

  // The program appends a byte, commits, and appends again, at each step of a flush in turn.
  int number = 1;
  const auto append = [&log] { log << 'x' << std::flush; };
  for (int step = 0; step < 20; step++) {
    append();
    const uint64_t size_before = fs::file_size(first.files / "log");
    const int number_before = number;
    before_step = [&, steps_left = step]() mutable {
      if (steps_left-- != 0) return;

      append();
      program->run(transaction(++number, ""));
      append();
    };
    must_work(holder->flush());
    before_step = {};

    const uint64_t appended = first.stored_files().at("log").size() - size_before;
    CHECK(stored_transaction() == number_before ? appended <= 1 : appended == 1 || appended == 2);
  }
}

TEST(FilesDatabases, commits_and_a_restart_of_the_wal_need_no_comparison_of_all_pages) {
  start();
  commit_and_flush(2);
  const uint64_t comparisons = holder->recorder->databases().comparisons();

  program->run(transaction(3) + "PRAGMA wal_checkpoint;");
  commit_and_flush(4);
  LONGS_EQUAL(4, stored_transaction());
  LONGS_EQUAL(comparisons, holder->recorder->databases().comparisons());
}

TEST(FilesDatabases, commits_between_restarts_of_the_wal_that_the_holder_has_missed_are_stored) {
  start();
  int number = 1;
  for (const std::string ending :
       {"PRAGMA wal_checkpoint", "PRAGMA wal_checkpoint(TRUNCATE)", SqliteProcess::kClose}) {
    program->run(large_transaction(++number));
    must_work(holder->flush());
    for (int restart = 0; restart < 2; restart++) {
      program->run(transaction(++number));
      program->run(ending);
    }
    commit_and_flush(++number);
    LONGS_EQUAL(number, stored_transaction());
  }
}

TEST(FilesDatabases, the_barrier_stays_busy_until_a_commit_without_a_further_event_is_visible) {
  start();
  CHECK_FALSE(program->start(transaction(2), {SqliteProcess::kSync, 0}));
  must_work(holder->flush());
  LONGS_EQUAL(1, stored_transaction());
  CHECK(holder->recorder->has_changes());

  CHECK(program->resume().has_value());
  pollfd events{holder->watch->descriptor(), POLLIN, 0};
  LONGS_EQUAL(0, ::poll(&events, 1, 0));
  must_work(holder->flush());
  LONGS_EQUAL(2, stored_transaction());
}

TEST(FilesDatabases, the_commit_of_a_writer_that_is_killed_during_its_sync_is_not_stored) {
  start();
  {
    SqliteProcess tool(first.files / "db");
    CHECK_FALSE(tool.start(transaction(20), {SqliteProcess::kSync, 0}));
  }
  LONGS_EQUAL(20, value_of(last_transaction(files_in(first.files), "db")));
  must_work(holder->flush());
  LONGS_EQUAL(1, stored_transaction());

  commit_and_flush(2);
  LONGS_EQUAL(2, stored_transaction());
}

// Before 3.50.2, SQLite writes these frames without checksums.
TEST(FilesDatabases, a_commit_after_a_spill_and_a_rollback_to_a_savepoint_is_stored) {
  start();
  program->run(large_transaction(2));
  program->run("PRAGMA cache_size = 2;" + transaction(3, kUndoneUpdates + replace_rows(3, 100, 40, 3000)));
  must_work(holder->flush());
  LONGS_EQUAL(3, stored_transaction());
}

TEST(FilesDatabases, a_commit_without_checksums_and_without_a_shm_file_is_stored_or_blocks_the_barrier) {
  start();
  program->run(SqliteProcess::kClose);
  program->run("PRAGMA locking_mode = EXCLUSIVE;" + large_transaction(2));
  must_work(holder->flush());

  // The frames of the ballast are undone, but precede the first frame that SQLite overwrites.
  program->run("PRAGMA cache_size = 2;" +
               transaction(3, std::string("SAVEPOINT b; INSERT INTO ballast VALUES(1, zeroblob(99999));") +
                                  kUndoneUpdates + "ROLLBACK TO b;"));
  const Status flushed = holder->recorder->flush(Clock::now());
  LONGS_EQUAL(flushed.is_ok() ? 3 : 2, stored_transaction());

  program->run("PRAGMA wal_checkpoint(TRUNCATE)");
  must_work(holder->flush());
  LONGS_EQUAL(3, stored_transaction());
}

TEST(FilesDatabases, the_barrier_also_waits_for_a_writer_that_has_turned_to_exclusive_locking) {
  start();
  program->run("PRAGMA locking_mode = EXCLUSIVE;" + transaction(2, ""));
  CHECK_FALSE(program->start(transaction(3), {SqliteProcess::kSync, 0}));
  must_work(holder->flush());
  CHECK(holder->recorder->has_changes());

  CHECK(program->resume().has_value());
  must_work(holder->flush());
  LONGS_EQUAL(3, stored_transaction());
  CHECK_FALSE(holder->recorder->has_changes());
}

TEST(FilesDatabases, a_restart_of_the_wal_between_any_two_steps_leaves_the_store_intact) {
  start();
  int number = 1;
  for (int first_step = 0; first_step < 70; first_step += 3) {
    for (int distance = 6; distance < 36; distance += 3) {
      program->run("PRAGMA wal_checkpoint(RESTART);" + transaction(++number, ""));
      before_step = [&, step = -first_step]() mutable {
        if (step == 0) program->run(transaction(++number));
        if (step++ != distance) return;

        number++;
        program->run("PRAGMA wal_checkpoint(RESTART);" + large_transaction(number));
      };
      must_work(holder->flush());
      before_step = {};
      CHECK(stored_transaction() >= number - 2);
    }
  }
}

TEST(FilesDatabases, the_only_commit_of_a_wal_is_stored_if_its_last_close_comes_at_any_step) {
  start();
  bool has_closed = true;
  for (int number = 2; has_closed; number++) {
    program->run(SqliteProcess::kClose);
    must_work(holder->flush());

    program->run(transaction(number));
    has_closed = false;
    before_step = [&, steps_left = number - 2]() mutable {
      if (steps_left-- == 0) has_closed = program->start(SqliteProcess::kClose).has_value();
    };
    must_work(holder->flush());
    before_step = {};
    LONGS_EQUAL(number, stored_transaction());
  }
}

TEST(FilesDatabases, a_database_with_exclusive_locking_is_followed_in_each_journal_mode) {
  start();
  int number = 1;
  for (const std::string mode : {"WAL", "DELETE", "TRUNCATE", "PERSIST"}) {
    program->run(SqliteProcess::kClose);
    program->run("PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = " + mode);
    commit_and_flush(++number);
    CHECK_FALSE(fs::exists(first.files / "db-shm"));
    LONGS_EQUAL(number, stored_transaction());
  }
}

TEST(FilesDatabases, a_commit_that_shrinks_a_database_with_exclusive_locking_is_stored) {
  start("db", "DELETE");
  program->run("PRAGMA locking_mode = EXCLUSIVE;" + large_transaction(2));
  must_work(holder->flush());

  program->run(transaction(3, "DELETE FROM item;") + "VACUUM;");
  must_work(holder->recorder->flush(Clock::now()));
  LONGS_EQUAL(3, stored_transaction());
}

TEST(FilesDatabases,
     a_transaction_without_a_journal_that_has_written_to_the_main_file_is_not_stored_before_its_end) {
  start("db", "DELETE");
  program->run(large_transaction(2));
  must_work(holder->flush());

  program->run(std::string("PRAGMA journal_mode = MEMORY;") + kSpillUncommitted);
  CHECK(holder->recorder->flush(Clock::now()).code() == Code::kTimeout);
  LONGS_EQUAL(2, stored_transaction());

  program->run(kSelectTransaction);
  must_work(holder->flush());
  LONGS_EQUAL(2, stored_transaction());
}

// --- rule 17 ---

TEST(FilesDatabases, a_first_start_stores_the_commits_in_a_hot_wal) {
  create();
  program.reset();
  holder.emplace(first).hold();

  CHECK(is_paged());
  LONGS_EQUAL(1, successor_transaction());
}

TEST(FilesDatabases, a_first_start_stores_the_commit_before_a_hot_journal) {
  create("db", "DELETE");
  program->run(large_transaction(2));
  kill_within_transaction();
  holder.emplace(first).hold();

  CHECK(is_paged());
  LONGS_EQUAL(2, successor_transaction());
  LONGS_EQUAL(1, files_in(second.files).size());
}

TEST(FilesDatabases, a_shm_file_that_no_process_holds_is_ignored) {
  create();
  const std::string stale = content_at(first.files / "db-shm");
  program->run(transaction(2));
  program.reset();
  write_file(first.files / "db-shm", stale);

  holder.emplace(first).hold();
  LONGS_EQUAL(2, stored_transaction());
}

}  // namespace dqlite::launcher::files::test
