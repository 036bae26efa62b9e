// An excluded directory is itself stored, empty.
#include <CppUTest/TestHarness.h>
#include <unistd.h>

#include "extension/programs/files/waiter/takeover_check.h"
#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesExcludedDirectories) {
  using Paths = std::set<std::string>;

  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  std::optional<Process> holder;

  void setup() override {
    first.patterns = second.patterns = {"log", "tmp-*", "data/cache", "*found", "dqlite-*"};
    make(first, "log/old", 0750);
    ::chmod((first.files / "log").c_str(), 02750);
    holder.emplace(first);
  }
  static void make(const Machine& machine, const std::string& path, mode_t mode = 0755) {
    fs::create_directories(machine.files / path);
    ::chmod((machine.files / path).c_str(), mode);
  }
  Paths stored() {
    Paths paths;
    must_work(holder->store.list("", [&paths](const std::string& key, const std::optional<Entry>&) {
      paths.insert(relative_path_of(key));
    }));
    return paths;
  }
  void move_to(Machine & machine) {
    must_work(holder->flush());
    holder.emplace(machine);
    holder->hold();
    STRCMP_EQUAL("", holder->plan.invalid_key.c_str());
  }
};

TEST(FilesExcludedDirectories, the_successor_finds_the_outermost_ones_empty_with_their_owners_and_modes) {
  for (const char* path : {"dqlite-node/files", "lost+found", "log/log"}) make(first, path);
  write_file(first.files / "log/app.log", "excluded");
  write_file(first.files / "tmp-file", "excluded");
  if (AsUser::is_possible()) CHECK(::chown((first.files / "log").c_str(), AsUser::kProgram, -1) == 0);
  holder->hold();
  for (const char* path : {"data/cache/pages", "data/a/log", "tmp-1"}) make(first, path, 0700);
  move_to(second);

  const Paths expected{"data", "data/a", "data/a/log", "data/cache", "log", "tmp-1"};
  CHECK(stored() == expected);
  CHECK_EQUAL(expected.size(), second.snapshot().size());
  for (const std::string& path : expected) CHECK_EQUAL(first.snapshot().at(path), second.snapshot().at(path));

  FileInfo log{};
  CHECK(::stat((second.files / "log").c_str(), &log) == 0);
  CHECK_EQUAL(AsUser::is_possible() ? AsUser::kProgram : ::geteuid(), log.st_uid);
}

TEST(FilesExcludedDirectories, what_has_such_a_name_is_never_changed_or_removed) {
  make(first, "tmp-link");
  make(first, "tmp-deleted");
  make(second, "log", 0700);
  make(second, "tmp-deleted");
  fs::create_directory_symlink(scratch.path(), second.files / "tmp-link");
  const Snapshot before = second.snapshot();
  holder->hold();
  must_work(Process(second).update());

  fs::remove(first.files / "tmp-deleted");
  move_to(second);
  CHECK(second.snapshot() == before);
  CHECK(stored() == (Paths{"log", "tmp-deleted", "tmp-link"}));
}

TEST(FilesExcludedDirectories, a_deleted_one_leaves_nothing_on_a_waiter) {
  make(first, "plugin/log");
  make(first, "tmp-1");
  holder->hold();
  must_work(Process(second).update());

  fs::remove_all(first.files / "plugin");
  write_file(first.files / "plugin", "now a file");
  fs::rename(first.files / "tmp-1", first.files / "tmp-2");
  move_to(second);
  CHECK(stored() == (Paths{"log", "plugin", "tmp-2"}));
  CHECK_EQUAL(3, second.snapshot().size());
}

TEST(FilesExcludedDirectories, an_edit_that_deletes_the_parent_also_removes_it_from_the_store) {
  make(first, "plugin/log");
  write_file(first.files / "settings", "stays");
  holder->hold();
  holder->stop();
  fs::remove_all(first.files / "plugin");
  fs::remove_all(first.files / "log");

  holder.emplace(first);
  holder->hold();
  CHECK(stored() == (Paths{"log", "settings"}));
}

// A holder of version 0.30.0 deletes such an entry when it scans the parent.
TEST(FilesExcludedDirectories, one_that_the_store_lacks_is_stored_by_the_next_run) {
  holder->hold();
  must_work(holder->database.run("DELETE FROM entry"));
  holder.emplace(first);
  holder->hold();
  CHECK(stored() == Paths{"log"});
}

TEST(FilesExcludedDirectories, a_crash_leaves_none_with_another_mode) {
  holder->hold();
  for (unsigned steps = 0; !fs::exists(second.files / "log"); steps++) {
    holder.emplace(second);
    crash_after(steps);
    try {
      must_work(holder->update(Comparison::kTakeover));
    } catch (const Crash&) {
    }
    before_step = {};
  }
  CHECK(second.snapshot() == (Snapshot{{"log", first.snapshot().at("log")}}));
}

TEST(FilesExcludedDirectories, a_waiter_that_cannot_write_to_its_own_says_so) {
  if (AsUser::is_possible()) {
    for (const fs::path& path : {scratch.path(), first.files / "log", second.files})
      CHECK(::chown(path.c_str(), AsUser::kProgram, -1) == 0);
  }
  holder->hold();
  Process waiter(second);
  TakeoverCheck check(waiter.tree, waiter.store);
  const Position position = holder->writer->head().position;

  const AsUser user(AsUser::kProgram);
  STRCMP_EQUAL("", value_of(check.run(position)).text.c_str());
  CHECK_EQUAL(1, check.watch_count());
  make(second, "log", 0555);
  STRCMP_CONTAINS("n2/log: Permission denied", value_of(check.run(position)).text.c_str());
}

}  // namespace dqlite::launcher::files::test
