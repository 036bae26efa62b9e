// Paths that cannot be protected, the node's key, and files of other users.
#include <CppUTest/TestHarness.h>
#include <unistd.h>

#include <fstream>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

using Causes = std::map<std::string, Cause>;

TEST_GROUP(FilesUnprotected) {
  AsUser user{AsUser::kProgram};
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  std::optional<Process> holder{std::in_place, first};
  const std::string large = std::string(kLargeFileBytes + 1, 'n');
  const Files old_database{{"db", "SQLite format 3"}, {"db-wal", "old frames"}};

  // Returns the open file `name`, which is large now. The other file of the database has changed too.
  std::ofstream grow_database(const std::string& name) {
    for (const auto& [path, content] : old_database) write_file(first.files / path, content);
    holder->hold();
    for (const auto& [path, content] : old_database) write_file(first.files / path, content + ", changed");

    std::ofstream file(first.files / name, std::ios::app);
    file << large << std::flush;
    must_work(holder->flush());
    return file;
  }
  void restart() {
    holder.emplace(first);
    must_work(holder->update());
    holder->hold();
  }
};

TEST(FilesUnprotected, a_path_that_cannot_be_stored_is_named_and_keeps_its_stored_version) {
  first.limits.file_bytes = 10;
  fs::create_directory(first.files / "directory");
  const std::vector<std::string> names{"file", "directory/file", "large"};
  for (const std::string& name : names) write_file(first.files / name, "old");
  holder->hold();
  Files expected = first.stored_files();

  for (const std::string& name : names)
    write_file(first.files / name, name == "large" ? "above the limit" : "new");
  for (const char* name : {"file", "directory"}) fs::permissions(first.files / name, fs::perms::none);
  ::mkdir((first.files / "lost+found").c_str(), 0);
  write_file(first.files / "other", expected["other"] = "stored");
  must_work(holder->flush());
  for (int run = 0; run < 2; run++, restart()) {
    CHECK(first.stored_files() == expected);
    CHECK(holder->unprotected() == Causes({{"file", Cause::kUnreadable},
                                           {"directory", Cause::kUnreadable},
                                           {"large", Cause::kTooLarge}}));
  }

  for (const char* name : {"file", "directory", "lost+found"})
    fs::permissions(first.files / name, fs::perms::owner_all);
  fs::resize_file(first.files / "large", 5);
  must_work(holder->flush());
  CHECK(first.stored_files() ==
        Files({{"file", "new"}, {"directory/file", "new"}, {"large", "above"}, {"other", "stored"}}));
  CHECK(holder->unprotected().empty());
}

TEST(FilesUnprotected, a_side_file_is_stored_after_an_unreadable_directory_has_replaced_its_held_main_file) {
  for (const auto& [path, content] : old_database) write_file(first.files / path, content);
  holder->hold();
  fs::permissions(first.files / "db", fs::perms::none);
  write_file(first.files / "db-wal", "new frames");
  must_work(holder->flush());

  fs::remove(first.files / "db");
  ::mkdir((first.files / "db").c_str(), 0);
  must_work(holder->flush());
  CHECK(first.stored_files() == old_database);

  fs::permissions(first.files / "db", fs::perms::owner_all);
  must_work(holder->flush());
  CHECK(first.stored_files() == Files({{"db-wal", "new frames"}}));
}

TEST(FilesUnprotected, an_unreadable_empty_mount_point_is_no_deletion) {
  fs::create_directory(first.files / "uploads");
  write_file(first.files / "uploads/photo", "stored");
  holder->hold();
  holder.emplace(first);
  first.boot++;
  fs::remove(first.files / "uploads/photo");
  fs::permissions(first.files / "uploads", fs::perms::none);
  STRCMP_CONTAINS("it is unreadable", holder->try_to_hold().message().c_str());

  fs::permissions(first.files / "uploads", fs::perms::owner_all);
  restart();
  CHECK(files_in(first.files) == Files({{"uploads/photo", "stored"}}));
}

TEST(FilesUnprotected, private_files_that_every_machine_has_stay_in_place) {
  for (const Machine* machine : {&first, &second}) {
    write_file(machine->files / "private", "settings");
    fs::permissions(machine->files / "private", fs::perms::none);
  }
  wait_for_file_clock();
  holder->hold();
  Process(second).hold();
  holder.emplace(first);
  must_work(holder->update());

  CHECK(fs::exists(first.files / "private") && fs::exists(second.files / "private"));
  CHECK(holder->unprotected() == Causes({{"private", Cause::kUnreadable}}));
}

TEST(FilesUnprotected, a_new_wal_of_a_database_that_was_never_stored_counts_as_a_change) {
  first.limits.file_bytes = 10;
  write_file(first.files / "db", "above the limit");
  wait_for_file_clock();
  holder->hold();
  write_file(first.files / "db-wal", "frames");
  must_work(holder->flush());
  second.accept_loss_of("db");
  Process(second).hold();
  restart();
  CHECK(first.contents_aside() == Contents({"above the limit", "frames"}));
}

TEST(FilesUnprotected, a_large_database_is_named_at_once_and_held_back_with_its_wal) {
  std::ofstream open = grow_database("db");
  CHECK(first.stored_files() == old_database);
  CHECK(holder->unprotected() == Causes({{"db", Cause::kLargeOpenDatabase}}));

  open.close();
  must_work(holder->flush());
  CHECK(first.stored_files() == files_in(first.files));
}

TEST(FilesUnprotected, a_held_file_is_not_rolled_back_on_its_own_machine) {
  grow_database("db-wal");
  CHECK(first.stored_files() == old_database);

  fs::remove(first.files / "db-wal");
  const Files written = files_in(first.files);
  restart();
  CHECK(first.stored_files() == written);
  CHECK(first.contents_aside().empty());
}

TEST(FilesUnprotected, a_held_file_is_moved_aside_after_another_machine_has_run_the_program) {
  grow_database("db");
  write_file(first.files / "db-wal", old_database.at("db-wal"));
  const Files written = files_in(first.files);
  second.accept_loss_of("db");
  Process(second).hold();
  restart();

  CHECK(first.stored_files() == old_database);
  CHECK(files_in(first.files) == old_database);
  CHECK(first.contents_aside() == contents_of(written));
}

TEST(FilesUnprotected, a_file_of_an_image_does_not_count_as_the_held_file) {
  grow_database("db");
  fs::remove(first.files / "db");
  write_file(first.files / "db", "of the image");
  first.boot++;
  CHECK(holder.emplace(first).try_to_hold().code() == Code::kRefused);

  first.accept_loss_of("db");
  restart();
  CHECK(files_in(first.files) == old_database);
}

TEST(FilesUnprotected, a_large_mapped_file_is_named_and_is_not_rolled_back) {
  const std::string rest(64 << 10, '.');
  write_file(first.files / "index", "old" + rest);
  holder->hold();
  holder->recorder->set_mapped({"./index"});
  write_file(first.files / "index", "stored" + rest);
  must_work(holder->flush());
  CHECK(holder->unprotected() == Causes({{"index", Cause::kMapped}}));
  CHECK(first.stored_files() == Files({{"index", "stored" + rest}}));

  write_file(first.files / "index", "unseen" + rest);
  restart();
  CHECK(first.stored_files() == Files({{"index", "unseen" + rest}}));
}

TEST(FilesUnprotected, links_to_data_that_is_not_stored_are_named) {
  fs::create_symlink(".", first.files / "inside");
  fs::create_symlink("../disk", first.files / "uploads");
  holder->hold();
  CHECK(holder->unprotected().empty());

  fs::create_directories(scratch.path() / "disk/content");
  holder->recorder->review();
  must_work(holder->flush());
  CHECK(holder->unprotected() == Causes({{"uploads", Cause::kOutsideLink}}));

  holder->stop();
  second.accept_loss_of("uploads");
  Process successor(second);
  successor.hold();
  CHECK(successor.unprotected() == Causes({{"uploads", Cause::kOutsideLink}}));
}

TEST(FilesUnprotected, a_database_that_a_takeover_has_left_is_named_and_is_stored_whole) {
  Process(second).hold();
  write_file(first.files / "db", "SQLite format 3");
  holder->hold();
  CHECK(holder->unprotected() == Causes({{"db", Cause::kLocalDatabase}}));

  write_file(first.files / "db-wal", "old frames");
  must_work(holder->flush());
  CHECK(first.stored_files() == old_database);
}

TEST(FilesUnprotected, the_key_leaves_the_store_without_a_deletion) {
  for (const char* name : {"key", "copy"}) write_file(first.files / name, "the private key");
  holder->hold();
  must_work(Process(second).update());

  holder->tree.set_secrets({first.files / "key"});
  must_work(holder->recorder->erase_secrets());
  must_work(holder->flush());
  CHECK(content_at(first.store).find("the private key") == std::string::npos);
  CHECK(holder->unprotected() == Causes({{"copy", Cause::kCopyOfKey}}));

  Process waiter(second);
  must_work(waiter.update(Comparison::kChanges));
  waiter.tree.set_secrets({second.files / "key"});
  waiter.hold();
  CHECK(files_in(second.files) == files_in(first.files));
  CHECK(first.stored_files().empty());
}

TEST(FilesUnprotected, a_file_whose_attributes_cannot_be_set_is_replaced) {
  holder->hold();
  for (const Machine* machine : {&first, &second}) {
    const AsUser root(AsUser::kRoot);
    wait_for_file_clock();
    write_file(machine->files / "config", "copied by root");
  }
  must_work(holder->flush());
  Process(second).hold();
  CHECK(first.snapshot() == second.snapshot());
  CHECK(second.contents_aside().empty());
}

TEST(FilesUnprotected, root_follows_no_link_of_the_nodes_user) {
  if (!AsUser::is_possible()) return;

  holder->hold();
  const fs::path victim = scratch.path() / "of root";
  fs::create_symlink(victim / "state", second.state);
  fs::create_symlink(victim, second.aside);
  write_file(second.files / "unknown", "");

  const AsUser root(AsUser::kRoot);
  fs::create_directory(victim);
  STRCMP_CONTAINS("is a link of the user", Process(second).update().message().c_str());
  CHECK(fs::is_empty(victim));
}

}  // namespace dqlite::launcher::files::test
