// Changes through symbolic links to the outside are marked, and those through hard links are stored. DQLITE_FILES_SEEDS sets the number of
// seeds, and DQLITE_FILES_FIRST_SEED the first.
#include <CppUTest/TestHarness.h>
#include <unistd.h>

#include <fstream>
#include <random>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {
namespace {

using MarkCauses = std::map<std::string, Cause>;

struct LinkedCluster : Utest {
  LinkedCluster() { fs::create_directory(outside); }

  // Earlier changes then do not count as those of the run.
  void start() {
    wait_for_file_clock();
    holder.emplace(first).hold();
  }
  bool is_marked_after_flush(const std::string& path) {
    must_work(holder->flush());
    return first.marks().contains(path);
  }
  Files stored_after_flush() {
    must_work(holder->flush());
    return first.stored_files();
  }
  void link_to_file(const std::string& name) const {
    write_file(outside / name, "old");
    fs::create_symlink(outside / name, first.files / name);
  }

  Scratch scratch;
  const fs::path outside = scratch.path() / "outside";
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  std::optional<Process> holder;
};

// Creates, renames and deletes links to outside files and directories, writes behind them, and restarts the holder.
class RandomLinks : LinkedCluster {
 public:
  explicit RandomLinks(unsigned seed) : random_(seed), name_("seed " + std::to_string(seed)) {}

  void run_steps() {
    write_file(outside / "file", "old");
    write_file(outside / "db", "old");
    fs::create_directory(outside / "directory");
    fs::create_directory(first.files / "sub");
    start();

    for (int step = 0; step < 25; step++) {
      change();
      check_marks();
      if (random_() % 8 == 0) restart();
    }
  }

 private:
  static constexpr std::array kNames = {"a", "b", "sub/a"};
  static constexpr std::array kTargets = {"file", "db", "directory", "missing"};

  void change() {
    std::error_code ignored;
    const fs::path link = first.files / kNames[random_() % kNames.size()];
    const std::string target = kTargets[random_() % kTargets.size()];
    const unsigned choice = random_() % 8;
    if (choice < 3) fs::remove(link);
    if (choice < 2) fs::create_symlink(outside / target, link);
    if (choice == 3) fs::rename(link, first.files / kNames[random_() % kNames.size()], ignored);
    if (choice == 4) holder->recorder->review();
    if (choice != 5) return;

    write_file(outside / (target == "db"          ? "db-wal"
                          : target == "directory" ? "directory/new"
                                                  : target),
               "new");
    written_.insert(target);
  }

  void check_marks() {
    MarkCauses expected;
    marked_.clear();
    for (const char* name : kNames) {
      std::error_code ignored;
      const std::string target = fs::read_symlink(first.files / name, ignored).filename();
      if (!written_.contains(target)) continue;

      expected[name] = Cause::kOutsideLink;
      marked_.insert(target);
    }

    must_work(holder->flush());
    CHECK_TEXT(first.marks() == expected, name_.c_str());
  }

  // The next run knows only the writes that have a mark, and the content of the directory.
  void restart() {
    if (random_() % 2 == 0) holder->stop();
    holder.reset();
    if (!marked_.empty()) CHECK_TEXT(Process(second).try_to_hold().code() == Code::kRefused, name_.c_str());

    std::erase_if(written_,
                  [this](const std::string& each) { return each != "directory" && !marked_.contains(each); });
    start();
    check_marks();
  }

  std::mt19937 random_;
  const std::string name_;
  std::set<std::string> written_;  // these two have targets
  std::set<std::string> marked_;
};

}  // namespace

TEST_GROUP_BASE(FilesLinks, LinkedCluster){};

// --- symbolic links ---

TEST(FilesLinks, exactly_the_links_with_written_targets_are_marked) {
  for (const unsigned seed : seeds()) RandomLinks(seed).run_steps();
}

TEST(FilesLinks, a_link_to_a_file_is_marked_from_its_first_write_until_it_has_another_target) {
  link_to_file("settings");
  write_file(outside / "other", "old");
  start();
  CHECK(holder->recorder->needs_polling());
  CHECK(first.marks().empty() && holder->unprotected().empty());

  write_file(first.files / "settings", "new");
  CHECK(is_marked_after_flush("settings"));
  CHECK(holder->unprotected() == MarkCauses({{"settings", Cause::kOutsideLink}}));
  CHECK_FALSE(holder->recorder->needs_polling());

  start();
  CHECK(is_marked_after_flush("settings"));
  fs::remove(first.files / "settings");
  fs::create_symlink(outside / "other", first.files / "settings");
  CHECK_FALSE(is_marked_after_flush("settings"));
}

TEST(FilesLinks, a_commit_in_the_wal_marks_a_linked_database_but_a_reader_does_not) {
  link_to_file("db");
  start();
  write_file(outside / "db-wal", "");
  write_file(outside / "db-shm", "index");
  CHECK_FALSE(is_marked_after_flush("db"));

  write_file(outside / "db-wal", "commit");
  CHECK(is_marked_after_flush("db"));
}

TEST(FilesLinks, a_link_to_a_directory_is_marked_once_that_has_content) {
  fs::create_directory(outside / "lost+found");
  fs::create_symlink(outside, first.files / "uploads");
  start();
  must_work(refuse_known_losses(holder->tree, {}));
  CHECK_FALSE(is_marked_after_flush("uploads"));

  write_file(first.files / "uploads/photo", "new");
  CHECK(is_marked_after_flush("uploads"));
}

TEST(FilesLinks, a_stored_file_that_is_moved_behind_a_link_between_runs_is_marked) {
  write_file(first.files / "db", "answered");
  start();
  holder->stop();
  fs::rename(first.files / "db", outside / "db");
  fs::create_symlink(outside / "db", first.files / "db");
  start();
  CHECK(is_marked_after_flush("db"));
}

TEST(FilesLinks, links_to_ancestors_devices_and_the_system_are_neither_marked_nor_polled) {
  fs::create_symlink("/", first.files / "root");
  fs::create_symlink("..", first.files / "parent");
  fs::create_symlink("/dev/null", first.files / "null");
  fs::create_symlink("/dev/stdout", first.files / "log");
  fs::create_symlink("/etc/passwd", first.files / "users");
  fs::create_symlink("/usr/bin/missing", first.files / "python");
  start();
  must_work(refuse_known_losses(holder->tree, {}));
  CHECK(first.marks().empty());
  CHECK_FALSE(holder->recorder->needs_polling());
}

TEST(FilesLinks, a_link_to_a_database_of_the_node_is_not_marked) {
  fs::create_symlink(outside / "app.db", first.files / "app.db");
  start();
  holder->tree = value_of(
      Tree::open(holder->tree.selection(), outside, [] { return std::vector<std::string>{"app.db"}; }));
  write_file(outside / "app.db", "replicated");
  CHECK_FALSE(is_marked_after_flush("app.db"));
  CHECK_FALSE(holder->recorder->needs_polling());
}

TEST_GROUP(FilesLinksOfUser){};

TEST(FilesLinksOfUser, a_read_only_file_is_exempt_unless_it_was_written_first) {
  const AsUser user(AsUser::kProgram);
  LinkedCluster cluster;
  for (const char* name : {"certificate", "sealed"}) cluster.link_to_file(name);
  ::chmod((cluster.outside / "certificate").c_str(), 0444);
  cluster.start();

  ::chmod((cluster.outside / "certificate").c_str(), 0400);
  write_file(cluster.first.files / "sealed", "new");
  ::chmod((cluster.outside / "sealed").c_str(), 0444);
  for (int run = 0; run < 2; run++) {
    cluster.holder->recorder->review();
    must_work(cluster.holder->flush());
    CHECK(cluster.first.marks() == MarkCauses({{"sealed", Cause::kOutsideLink}}));
    cluster.start();
  }
}

// --- hard links ---

TEST(FilesLinks, a_write_through_an_outside_hard_link_is_stored_in_each_run) {
  write_file(outside / "file", "first");
  fs::create_hard_link(outside / "file", first.files / "file");
  for (const char* content : {"second", "third", "fourth"}) {
    start();
    LONGS_EQUAL(2, holder->watch->watch_count());
    write_file(outside / "file", content);
    CHECK(stored_after_flush() == Files({{"file", content}}));
    CHECK(first.marks().empty() && holder->unprotected().empty());
  }
}

TEST(FilesLinks, the_next_run_finds_a_hard_link_that_was_made_from_outside) {
  write_file(first.files / "file", "old");
  start();
  fs::create_hard_link(first.files / "file", outside / "file");
  for (int run = 0; run < 2; run++) start();

  write_file(outside / "file", "new");
  CHECK(stored_after_flush() == Files({{"file", "new"}}));
}

TEST(FilesLinks, a_write_through_a_new_hard_link_is_stored_under_all_names) {
  fs::create_directory(first.files / "sub");
  write_file(first.files / "sub/old name", "old");
  start();
  fs::create_hard_link(first.files / "sub/old name", first.files / "new name");
  write_file(first.files / "new name", "new");
  CHECK(stored_after_flush() == Files({{"new name", "new"}, {"sub/old name", "new"}}));

  fs::rename(first.files / "sub", first.files / "moved");
  must_work(holder->flush());
  write_file(first.files / "new name", "last");
  CHECK(stored_after_flush() == Files({{"moved/old name", "last"}, {"new name", "last"}}));
}

TEST(FilesLinks, a_file_has_no_watch_if_it_is_read_only_or_has_one_name) {
  for (const char* name : {"object", "mail", "deleted"}) {
    write_file(outside / name, "");
    fs::create_hard_link(outside / name, first.files / name);
  }
  ::chmod((outside / "object").c_str(), 0444);
  start();
  LONGS_EQUAL(3, holder->watch->watch_count());

  fs::remove(outside / "mail");
  fs::remove(first.files / "deleted");
  must_work(holder->flush());
  LONGS_EQUAL(1, holder->watch->watch_count());
}

}  // namespace dqlite::launcher::files::test
