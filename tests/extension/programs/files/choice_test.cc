// The order `dqlite-ctl files choose PATH...`.
#include <CppUTest/TestHarness.h>

#include "tests/extension/programs/files/machines.h"
#include "tests/extension/programs/files/sqlite_process.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesChoice) {
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  const Files original{{"config", "typo"}, {"uploads/1", "first"}};
  std::optional<Process> holder;

  void setup() override {
    fs::create_directory(first.files / "uploads");
    for (const auto& [path, content] : original) write_file(first.files / path, content);
    holder.emplace(first).hold();
    must_work(Process(second).update());
  }
  void publish(const std::string& path, const std::string& content) {
    write_file(first.files / path, content);
    must_work(holder->flush());
  }
  Choice choose(const std::string& key, bool is_forced = false) {
    return second.choose(
        {.aside_directory = "", .keys = {key}, .takes_deletions = true, .is_forced = is_forced});
  }
  static Choice choose_aside(Machine & machine, bool is_forced = false) {
    return machine.choose({.aside_directory = "", .aside_paths = {""}, .is_forced = is_forced});
  }
  // Returns the stored files.
  Files take_over() {
    holder.reset();
    must_work(Process(second).update());
    Process(second).hold();
    CHECK(files_in(second.files) == second.stored_files());
    return second.stored_files();
  }
};

TEST(FilesChoice, only_the_own_changes_of_this_machine_are_published) {
  write_file(second.files / "config", "corrected");
  publish("uploads/1", "replaced");
  publish("uploads/2", "second");
  CHECK(choose(".").changes.size() == 1);
  publish("uploads/3", "third");

  CHECK(take_over() == Files({{"config", "corrected"},
                              {"uploads/1", "replaced"},
                              {"uploads/2", "second"},
                              {"uploads/3", "third"}}));
  CHECK(second.contents_deleted() == Contents({"typo"}));
  CHECK(second.contents_aside().empty());
}

TEST(FilesChoice, changes_outside_the_path_are_moved_aside) {
  write_file(second.files / "config", "corrected");
  write_file(second.files / "config2", "not chosen");
  choose("./config");
  CHECK(take_over() == Files({{"config", "corrected"}, {"uploads/1", "first"}}));
  CHECK(second.contents_aside() == Contents({"not chosen"}));
}

TEST(FilesChoice, a_file_that_the_cluster_has_changed_since_needs_force) {
  write_file(second.files / "config", "corrected");
  publish("config", "saved by the program");
  CHECK(choose(".").conflicts == std::vector<std::string>{"./config"});

  choose(".", true);
  publish("config", "saved again");
  CHECK(take_over().at("config") == "corrected");
  CHECK(second.contents_deleted() == Contents({"saved again"}));
}

TEST(FilesChoice, a_conflict_that_arises_after_the_order_voids_all_of_it) {
  write_file(second.files / "config", "corrected");
  write_file(second.files / "plugin", "needs that setting");
  CHECK(choose(".").conflicts.empty());
  publish("config", "saved by the program");

  CHECK(take_over() == Files({{"config", "saved by the program"}, {"uploads/1", "first"}}));
  CHECK(second.contents_aside() == Contents({"corrected", "needs that setting"}));
}

TEST(FilesChoice, an_order_whose_file_was_restored_meanwhile_is_refused) {
  write_file(second.files / "config", "corrected");
  choose(".");
  const std::vector<ChosenFile> order = std::exchange(second.order, {});
  Process waiter(second);
  must_work(waiter.update());
  STRCMP_CONTAINS(
      "was restored",
      confirm_choice(waiter.tree, waiter.store, order, {second.aside}).status().message().c_str());
}

TEST(FilesChoice, a_deleted_directory_stays_for_the_files_that_have_arrived_since) {
  fs::remove_all(second.files / "uploads");
  choose(".");
  publish("uploads/2", "second");
  CHECK(take_over() == Files({{"config", "typo"}, {"uploads/2", "second"}}));
  CHECK(second.contents_deleted() == Contents({"first"}));
}

TEST(FilesChoice, a_file_replaces_a_directory_with_new_files_only_by_force) {
  fs::remove_all(second.files / "uploads");
  write_file(second.files / "uploads", "a file");
  publish("uploads/2", "second");
  CHECK(choose(".").conflicts == std::vector<std::string>{"./uploads/2"});

  choose(".", true);
  CHECK(take_over() == Files({{"config", "typo"}, {"uploads", "a file"}}));
}

TEST(FilesChoice, deletions_do_not_count_beside_a_launcher_or_in_an_empty_directory) {
  fs::remove(second.files / "config");
  CHECK(second.choose({.aside_directory = "", .keys = {"."}}).ignored_deletions.size() == 1);

  fs::remove(second.files / "uploads/1");
  CHECK(choose(".", true).ignored_deletions.size() == 2);
  CHECK(take_over() == original);
}

TEST(FilesChoice, a_new_mode_is_a_change_unless_it_is_that_of_the_cluster) {
  fs::permissions(second.files / "config", fs::perms::owner_read);
  fs::permissions(first.files / "uploads", fs::perms::owner_all);
  must_work(holder->flush());
  CHECK(choose(".").changes ==
        (std::map<std::string, Choice::Change>{{"./config", Choice::Change::kAttributes}}));

  take_over();
  CHECK(fs::status(second.files / "config").permissions() == fs::perms::owner_read);
  CHECK(fs::status(second.files / "uploads").permissions() == fs::perms::owner_all);
}

TEST(FilesChoice, files_that_were_moved_aside_are_put_back_after_a_crash_at_any_step) {
  holder.reset();
  for (unsigned steps = 0;; steps += 3) {
    const std::string name = std::to_string(steps);
    fs::create_directory(second.files / name);
    for (const std::string& path : {std::string("config"), name + "/plugin"})
      write_file(second.files / path, name);
    const Files edited = files_in(second.files);
    Process(first).hold();
    must_work(Process(second).update());
    CHECK(choose_aside(second).conflicts.empty());

    bool has_crashed = false;
    try {
      Process process(second);
      crash_after(steps);
      must_work(process.update(Comparison::kTakeover));
    } catch (const Crash&) {
      has_crashed = true;
    }
    before_step = {};
    CHECK(take_over() == edited);
    CHECK(second.contents_aside().empty());
    if (!has_crashed) return;

    // This keeps the number of steps constant.
    Process next(second);
    next.hold();
    fs::remove_all(second.files / name);
    must_work(next.flush());
  }
}

TEST(FilesChoice, a_file_that_was_moved_aside_does_not_replace_a_later_change) {
  write_file(second.files / "config", "corrected");
  must_work(Process(second).update());
  publish("config", "saved by the program");
  must_work(Process(second).update());
  CHECK(choose_aside(second).conflicts == std::vector<std::string>{"./config"});

  choose_aside(second, true);
  CHECK(take_over().at("config") == "corrected");
  CHECK(second.contents_deleted() == Contents({"saved by the program"}));
  CHECK_FALSE(fs::exists(second.aside));
}

TEST(FilesChoice, the_newest_of_the_versions_that_were_moved_aside_is_chosen) {
  for (int attempt = 1; attempt <= 20; attempt++) {
    const std::string content = "attempt " + std::to_string(attempt);
    write_file(second.files / "config", content);
    must_work(Process(second).update());
    CHECK_EQUAL(content, content_at(second.aside / choose_aside(second).files.at("./config").source));
    second.order.clear();
  }
}

TEST(FilesChoice, a_file_that_all_machines_have_deleted_returns_by_an_order_as_a_new_file) {
  fs::remove(second.files / "config");
  fs::remove(first.files / "config");
  must_work(holder->flush());
  must_work(Process(second).update());

  holder.reset();
  write_file(first.files / "config", "typo");
  first.choose({.aside_directory = "", .keys = {"./config"}});
  holder.emplace(first).hold();

  Process waiter(second);
  must_work(waiter.update());
  CHECK(files_in(second.files) == original);
  CHECK(waiter.plan.undone.empty());
}

TEST(FilesChoice, what_a_power_failure_may_have_damaged_needs_force) {
  publish("uploads/2", "second");
  holder.reset();
  first.boot++;
  write_file(first.files / "uploads/2", std::string(6, '\0'));
  CHECK(first.choose({.aside_directory = "", .keys = {"."}}).conflicts.size() == 1);

  must_work(Process(first).update());
  CHECK(choose_aside(first).conflicts.size() == 1);
}

TEST(FilesChoice, what_a_kill_or_a_power_failure_has_interrupted_needs_force) {
  for (const bool is_kill : {true, false}) {
    take_over();
    second.program_end = is_kill ? ProgramEnd::kKilled : ProgramEnd::kExited;
    second.boot += is_kill ? 0 : 1;
    write_file(second.files / "config", "ha");
    CHECK(choose(".").conflicts == std::vector<std::string>{"./config"});

    must_work(Process(second).update());
    CHECK(choose_aside(second).conflicts == std::vector<std::string>{"./config"});
    fs::remove_all(second.aside);
  }
}

TEST(FilesChoice, a_further_edit_of_a_chosen_file_counts_only_in_the_same_boot) {
  write_file(second.files / "config", "corrected");
  choose(".");
  second.boot++;
  write_file(second.files / "config", "");
  CHECK(take_over() == original);

  write_file(second.files / "config", "corrected");
  choose(".");
  write_file(second.files / "config", "corrected again");
  Process(first).hold();
  CHECK(take_over().at("config") == "corrected again");
}

TEST(FilesChoice, a_version_that_cannot_be_kept_is_replaced_only_by_force) {
  holder.reset();
  write_file(second.deleted, "no directory");
  write_file(second.files / "config", "corrected");
  choose(".");
  STRCMP_CONTAINS("cannot keep", Process(second).try_to_hold().message().c_str());

  must_work(Process(second).update());
  choose_aside(second);
  STRCMP_CONTAINS("cannot keep", Process(second).try_to_hold().message().c_str());
  CHECK(second.stored_files() == original);

  choose_aside(second, true);
  CHECK(take_over().at("config") == "corrected");
}

TEST(FilesChoice, a_chosen_main_file_that_is_already_in_place_loses_its_wal) {
  holder.reset();
  first.follow_databases("app.db", kLargeFileBytes);
  SqliteProcess(first.files / "app.db", 1)
      .run(
          "PRAGMA journal_mode = WAL; CREATE TABLE t(x); PRAGMA wal_checkpoint(TRUNCATE); INSERT INTO t VALUES('in the WAL')");
  Process(first).hold();
  const std::string wal = content_at(first.files / "app.db-wal");
  fs::create_directories(first.aside / "earlier");
  fs::copy_file(first.files / "app.db", first.aside / "earlier/app.db");

  choose_aside(first, true);
  Process(first).hold();
  CHECK(first.stored_files().at("app.db").find("in the WAL") == std::string::npos);
  CHECK(first.contents_deleted().contains(wal));
}

TEST(FilesChoice, what_an_interrupted_update_has_left_is_never_chosen_without_force) {
  for (unsigned steps = 0;; steps++) {
    publish("config", std::to_string(steps));
    try {
      Process process(second);
      crash_after(steps);
      must_work(process.update(Comparison::kChanges));
      return;
    } catch (const Crash&) {
      before_step = {};
    }
    choose(".");
    CHECK(second.order.empty());
    must_work(Process(second).update());
  }
}

TEST(FilesChoice, a_database_goes_together_with_its_side_files) {
  publish("db", "main");
  must_work(Process(second).update());
  write_file(second.files / "db", "another main");
  publish("db-wal", "later commits");
  CHECK(choose("./db").conflicts == std::vector<std::string>{"./db-wal"});

  choose("./db", true);
  CHECK(take_over() == Files({{"config", "typo"}, {"db", "another main"}, {"uploads/1", "first"}}));
}

TEST(FilesChoice, a_database_that_is_stored_page_by_page_is_chosen_only_if_it_was_written) {
  const auto run_sql = [](const Machine& machine, const std::string& sql) {
    SqliteProcess tool(machine.files / "app.db", 1);
    tool.run(sql);
  };
  holder.reset();
  for (Machine* each : {&first, &second}) each->follow_databases("app.db", kLargeFileBytes);
  run_sql(first, "PRAGMA journal_mode = WAL; CREATE TABLE t(x)");
  Process(first).hold();
  must_work(Process(second).update());
  const std::string stored = first.stored_files().at("app.db");

  CHECK(first.choose({.aside_directory = "", .keys = {"."}}).changes.empty());
  run_sql(second, "SELECT * FROM t");
  CHECK(choose(".").changes.empty());

  run_sql(second, "INSERT INTO t VALUES('in the WAL')");
  CHECK(choose("./app.db").conflicts.empty());
  Process(second).hold();
  CHECK(second.stored_files().at("app.db").find("in the WAL") != std::string::npos);
  CHECK(second.contents_deleted() == Contents({stored}));
}

TEST(FilesChoice, an_unused_order_expires_after_15_minutes) {
  constexpr int64_t kMinuteNs = int64_t{60} * 1000 * 1000 * 1000;
  const FilesOrder order{.given_ns = 100 * kMinuteNs};
  CHECK_FALSE(order.has_expired(114 * kMinuteNs));
  CHECK(order.has_expired(115 * kMinuteNs));
  CHECK(order.has_expired(0));
}

}  // namespace dqlite::launcher::files::test
