// How waiters and former holders bring their copies of a database that is stored page by page to the stored version.
#include <CppUTest/TestHarness.h>
#include <sqlite3.h>

#include <fstream>

#include "extension/programs/files/waiter/patch.h"
#include "tests/extension/programs/files/database_cluster.h"

namespace dqlite::launcher::files::test {

TEST_GROUP_BASE(FilesDatabasePatches,
                DatabaseCluster){// Both machines have a large database with transaction 2.
                                 void setup() override{start();
commit(large_transaction(2));
must_work(Process(second).update());
}  // namespace dqlite::launcher::files::test
void commit(const std::string& script) {
  program->run(script);
  must_work(holder->flush());
}
void crash() {
  holder.reset();
  program.reset();
}
void stop() {
  program.reset();
  holder->stop();
  holder.reset();
}
void run_on_second(int number) {
  Process successor(second);
  successor.hold();
  SqliteProcess writer(second.files / "db");
  writer.run(transaction(number));
  must_work(successor.flush());
}
// Returns false if the update has finished before that step.
static bool crash_update(Machine& machine, unsigned steps) {
  try {
    Process process(machine);
    crash_after(steps);
    must_work(process.update());
  } catch (const Crash&) {
    before_step = {};
    return true;
  }
  before_step = {};
  return false;
}
static ino_t inode_of(const Machine& machine) {
  FileInfo info{};
  CHECK(::stat((machine.files / "db").c_str(), &info) == 0);
  return info.st_ino;
}
// Returns the files by their names, of which each must occur once.
static Files files_aside(const Machine& machine) {
  Files files;
  for (const auto& [path, content] : files_in(machine.aside))
    CHECK(files.emplace(fs::path(path).filename(), content).second);
  return files;
}
// False while the name is missing, or is that of a placeholder.
static bool has_database(const Machine& machine) {
  return content_at(machine.files / "db").starts_with("SQLite");
}
void expect_stored_version(const Machine& machine) const {
  CHECK(files_in(machine.files) == first.stored_files());
  LONGS_EQUAL(1, machine.snapshot().size());
}
}
;

// --- waiters ---

TEST(FilesDatabasePatches, a_waiter_patches_in_place_and_reads_only_the_changed_pages) {
  const ino_t inode = inode_of(second);
  commit(transaction(3));
  Process waiter(second);
  unsigned steps = 0;
  before_step = [&steps] { steps++; };
  must_work(waiter.update(Comparison::kChanges));
  const unsigned steps_of_small_database = std::exchange(steps, 0);

  commit(transaction(4, kAddBallast));
  must_work(waiter.update(Comparison::kChanges));
  commit(transaction(5));
  steps = 0;
  must_work(waiter.update(Comparison::kChanges));
  CHECK(steps < 2 * steps_of_small_database);
  CHECK(inode_of(second) == inode);
  expect_stored_version(second);
}

TEST(FilesDatabasePatches, a_half_patched_database_has_no_name_and_is_repaired_before_a_takeover) {
  const ino_t inode = inode_of(second);
  int half_patched = 0;
  for (int number = 3, step = 0;; number++, step++) {
    commit(transaction(number, replace_rows(number, 100, 3, 3000)));
    if (!crash_update(second, step)) break;

    const bool has_name = has_database(second);
    half_patched += has_name ? 0 : 1;
    CHECK(!has_name || transaction_in(second.files) >= number - 1);
    must_work(Process(second).update(Comparison::kTakeover));
    expect_stored_version(second);
  }
  CHECK(half_patched > 3);
  CHECK(inode_of(second) == inode);
  CHECK(second.contents_aside().empty());
}

TEST(FilesDatabasePatches,
     the_names_are_durably_gone_before_a_patch_and_the_content_is_durable_before_its_name) {
  SqliteProcess(second.files / "db").run(kSelectTransaction);
  commit(transaction(3));
  const fs::path temporary = second.files / patch_name_of("db");
  std::string synced = content_at(second.files / "db");
  bool are_names_gone = false;

  before_sync = [&](const fs::path& path) {
    if (path == temporary) synced = content_at(path);
    if (path == second.files) are_names_gone |= files_in(second.files).size() == 1 && !has_database(second);
  };
  before_step = [&, original = synced] {
    if (content_at(temporary).starts_with("SQLite"))
      CHECK(are_names_gone || content_at(temporary) == original);
    if (has_database(second)) CHECK(content_at(second.files / "db") == synced);
  };
  must_work(Process(second).update());
  before_step = {};
  CHECK(synced == first.stored_files().at("db"));
}

TEST(FilesDatabasePatches, a_tool_that_has_read_a_waiters_copy_leaves_nothing_to_set_aside) {
  SqliteProcess(second.files / "db").run(kSelectTransaction);
  commit(transaction(3));
  must_work(Process(second).update(Comparison::kChanges));

  expect_stored_version(second);
  CHECK(second.contents_aside().empty());
}

TEST(FilesDatabasePatches,
     a_tool_that_reads_a_waiters_copy_at_any_step_gets_data_or_a_lock_and_disturbs_nothing) {
  int locked = 0;
  bool has_read = true;
  for (int number = 3, step = 0; has_read; number++) {
    // A tool that has the copy open makes the waiter replace it.
    std::optional<SqliteProcess> earlier;
    if (number % 2 == 0) earlier.emplace(second.files / "db").run(kSelectTransaction);
    commit(transaction(number));

    has_read = false;
    before_step = [&, steps_left = step++ / 2]() mutable {
      if (steps_left-- != 0) return;

      SqliteProcess tool(second.files / "db");
      const SqliteProcess::Answer answer = tool.start(kSelectTransaction).value();
      CHECK_TEXT(
          answer.code == SQLITE_BUSY || (answer.code == SQLITE_OK && std::stoi(answer.value) >= number - 1),
          answer.value.c_str());
      if (number % 4 < 2) tool.run(SqliteProcess::kClose);
      locked += answer.code == SQLITE_BUSY ? 1 : 0;
      has_read = true;
    };
    must_work(Process(second).update(Comparison::kChanges));
    before_step = {};
    CHECK(content_at(second.files / "db") == first.stored_files().at("db"));
    CHECK(second.contents_aside().empty());
  }
  CHECK(locked > 3);
}

TEST(FilesDatabasePatches, the_empty_file_of_a_tool_does_not_keep_a_database_from_its_name) {
  Machine third(scratch.path(), "n3");
  before_step = [&] { std::ofstream(third.files / "db", std::ios::app); };
  must_work(Process(third).update());
  before_step = {};
  expect_stored_version(third);
  CHECK(third.contents_aside().empty());
}

TEST(FilesDatabasePatches, a_placeholder_that_a_crash_has_left_is_deleted_with_its_database) {
  for (int number = 3; has_database(second); number++) {
    commit(transaction(number));
    crash_update(second, number);
  }
  program->run(SqliteProcess::kClose);
  fs::remove(first.files / "db");
  must_work(holder->flush());

  must_work(Process(second).update());
  CHECK(second.snapshot().empty());
  CHECK(second.contents_aside().empty());
}

TEST(FilesDatabasePatches, a_commit_to_a_waiters_copy_is_moved_aside_with_its_database) {
  SqliteProcess(second.files / "db").run(transaction(20));
  commit(transaction(3));
  must_work(Process(second).update(Comparison::kChanges));

  expect_stored_version(second);
  LONGS_EQUAL(20, value_of(last_transaction(files_aside(second), "db")));
}

TEST(FilesDatabasePatches, a_copy_that_a_tool_still_has_open_is_replaced_and_not_patched) {
  SqliteProcess tool(second.files / "db");
  tool.run(kSelectTransaction);
  const ino_t inode = inode_of(second);
  commit(transaction(3));
  must_work(Process(second).update(Comparison::kChanges));

  CHECK(inode_of(second) != inode);
  expect_stored_version(second);
}

TEST(FilesDatabasePatches, a_second_hard_link_keeps_its_content) {
  fs::create_directory(scratch.path() / "backup");
  fs::create_hard_link(second.files / "db", scratch.path() / "backup/db");
  commit(transaction(3));

  LONGS_EQUAL(3, successor_transaction());
  LONGS_EQUAL(2, transaction_in(scratch.path() / "backup"));
}

TEST(FilesDatabasePatches, forged_pages_never_get_the_name_of_the_database) {
  commit(transaction(3));
  const std::string intact = content_at(first.store);
  crash();

  for (
      const char* forgery : {
          "UPDATE chunk SET data = zeroblob(4096) WHERE id = (SELECT chunk FROM page WHERE number = 2)",
          "UPDATE chunk SET data = x'00' WHERE id = (SELECT chunk FROM page WHERE number = 2)",
          "UPDATE page SET (chunk, checksum) = (SELECT chunk, checksum FROM page WHERE number = 3) WHERE number = 2",
          "UPDATE page SET number = 4000000000 WHERE number = 2",
          "UPDATE entry SET size = size - 4096",
          "UPDATE entry SET size = size << 20",
      }) {
    must_work(value_of(SqlDatabase::open(first.store, "vfs=unix")).run(forgery));
    Machine empty(scratch.path(), "n3");
    for (Machine* machine : {&second, &empty}) {
      CHECK_TEXT(!Process(*machine).update().is_ok(), forgery);
      CHECK_TEXT(!has_database(*machine) || transaction_in(machine->files) == 2, forgery);
    }
    write_file(first.store, intact);
  }
  LONGS_EQUAL(3, successor_transaction());
}

TEST(FilesDatabasePatches, a_forged_list_of_changed_pages_causes_a_comparison) {
  commit(transaction(3));
  must_work(holder->database.run("DELETE FROM page_change"));
  must_work(Process(second).update(Comparison::kChanges));
  expect_stored_version(second);
}

// --- former holders ---

TEST(FilesDatabasePatches, a_former_holder_whose_commits_are_all_stored_sets_nothing_aside) {
  const ino_t inode = inode_of(first);
  crash();
  run_on_second(20);
  must_work(Process(first).update());

  expect_stored_version(first);
  CHECK(inode_of(first) == inode);
  CHECK(first.contents_aside().empty());
}

TEST(FilesDatabasePatches, a_former_holder_moves_a_database_with_unstored_commits_aside_whole) {
  program->run("PRAGMA wal_checkpoint;" + transaction(3) + "PRAGMA wal_checkpoint;" + transaction(4));
  crash();
  run_on_second(20);
  must_work(Process(first).update());
  expect_stored_version(first);
  LONGS_EQUAL(4, value_of(last_transaction(files_aside(first), "db")));
}

// --- after a clean stop ---

TEST(FilesDatabasePatches, a_wal_that_a_clean_stop_has_left_is_no_edit) {
  stop();
  holder.emplace(first).hold();

  CHECK(holder->plan.edited.empty());
  CHECK(first.contents_aside().empty());
  LONGS_EQUAL(2, transaction_in(first.files));
}

TEST(FilesDatabasePatches, edits_after_a_clean_stop_count_also_if_they_are_only_in_the_wal) {
  int number = 2;
  for (const bool closes : {false, true, false}) {
    stop();
    program.emplace(first.files / "db").run(transaction(++number));
    if (closes) program->run(SqliteProcess::kClose);
    program.reset();
    holder.emplace(first).hold();

    CHECK(is_paged());
    LONGS_EQUAL(number, successor_transaction());
    CHECK(first.contents_aside().empty());
  }
}

}  // namespace dqlite::launcher::files::test
