// Changes since the last publication of a run, and the deleted files that are kept.
#include <CppUTest/TestHarness.h>

#include <ctime>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesEdits) {
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  const Files original{{"config", "open"}, {"plugins/old", "unsafe"}};

  void setup() override {
    fs::create_directory(first.files / "plugins");
    for (const auto& [path, content] : original) write_file(first.files / path, content);
  }
  void run_and_stop(const std::function<void()>& meanwhile = {}) {
    Process holder(first);
    holder.hold();
    holder.stop(meanwhile);
  }
  void edit() {
    write_file(first.files / "config", "closed");
    fs::remove(first.files / "plugins/old");
  }
  void add_uploads(const std::string& directory, int count) {
    fs::create_directories(first.files / directory);
    for (int i = 0; i < count; i++)
      write_file(first.files / directory / std::to_string(i), directory + std::to_string(i));
  }
  void delete_uploads(int count) {
    for (int i = 0; i < count; i++) fs::remove(first.files / "uploads" / std::to_string(i));
  }
  void expect_undone() {
    Process holder(first);
    holder.hold();
    CHECK(files_in(first.files) == original);
    CHECK(first.stored_files() == original);
    CHECK(first.contents_aside() == Contents({"closed"}));
    CHECK(std::ranges::count(holder.plan.undone, "./plugins/old") == 1);
  }
};

TEST(FilesEdits, edits_after_a_clean_stop_are_published_and_deleted_files_are_kept) {
  run_and_stop();
  edit();
  fs::permissions(first.files / "plugins", fs::perms::owner_all);
  const Snapshot edited = first.snapshot();
  must_work(Process(first).update());
  Process(first).hold();
  must_work(Process(second).update());

  CHECK(second.snapshot() == edited);
  CHECK(first.contents_aside().empty());
  CHECK(first.contents_deleted() == Contents({"unsafe"}));
}

TEST(FilesEdits, a_directory_that_was_prepared_earlier_may_be_moved_into_place) {
  fs::create_directories(scratch.path() / "prepared/deep");
  write_file(scratch.path() / "prepared/deep/new", "safe");
  run_and_stop();
  fs::rename(first.files / "plugins", first.files / "former");
  fs::rename(scratch.path() / "prepared", first.files / "plugins");
  Process(first).hold();

  CHECK(first.stored_files() ==
        Files({{"config", "open"}, {"former/old", "unsafe"}, {"plugins/deep/new", "safe"}}));
  CHECK(first.contents_deleted().empty());
}

TEST(FilesEdits, changes_after_a_crash_count_without_a_reboot) {
  Process(first).hold();
  edit();
  must_work(Process(first).update());
  Process(first).hold();
  CHECK(first.stored_files() == Files({{"config", "closed"}}));
  CHECK(first.contents_deleted() == Contents({"unsafe"}));
}

TEST(FilesEdits, changes_after_a_publication_of_unknown_outcome_count) {
  {
    Process holder(first);
    holder.hold();
    write_file(first.files / "plugins/new", "safe");
    const FailingCommit failure(0, true);
    CHECK_FALSE(holder.flush().is_ok());
  }
  edit();
  Process(first).hold();
  CHECK(first.stored_files() == Files({{"config", "closed"}, {"plugins/new", "safe"}}));
}

TEST(FilesEdits, changes_after_a_crash_and_a_reboot_are_undone_and_reported) {
  run_and_stop();
  Process(first).hold();
  first.boot++;
  edit();
  expect_undone();
}

TEST(FilesEdits, a_deletion_on_a_former_holder_is_reported_if_its_successor_has_only_touched_the_file) {
  run_and_stop();
  fs::remove(first.files / "config");
  Process successor(second);
  successor.hold();
  fs::last_write_time(second.files / "config", fs::file_time_type::clock::now() + std::chrono::hours(1));
  must_work(successor.flush());

  Process waiter(first);
  must_work(waiter.update());
  CHECK(files_in(first.files) == original);
  CHECK(waiter.plan.undone == std::vector<std::string>{"./config"});
}

TEST(FilesEdits, edits_after_a_clean_stop_count_after_a_kill_and_a_reboot) {
  run_and_stop();
  first.program_end = ProgramEnd::kKilled;
  first.boot++;
  edit();
  Process(first).hold();
  CHECK(first.stored_files() == Files({{"config", "closed"}}));
}

TEST(FilesEdits, no_change_counts_if_the_program_was_killed_in_an_outage) {
  Process(first).hold();
  edit();
  first.program_end = ProgramEnd::kKilled;
  expect_undone();
}

TEST(FilesEdits, after_a_crash_all_differences_count_or_none_but_a_wal_index_is_ignored) {
  write_file(first.files / "db-shm", "stored");
  for (const std::string unseen : {"db-shm", "config"}) {
    {
      Process holder(first);
      holder.hold();
      write_file(first.files / unseen, "written without an event");
      Changes lost;
      holder.watch->drain(lost, [](const std::string&, uint32_t) { return false; });
      wait_for_file_clock();
      write_file(first.files / "later", unseen);
      must_work(holder.flush());
    }
    write_file(first.files / "plugins/old", unseen);
    Process(first).hold();
    CHECK(first.stored_files().at("plugins/old") == "db-shm");
    CHECK(first.stored_files().at("config") == "open");
  }
}

TEST(FilesEdits, no_change_counts_after_a_crash_if_the_store_cannot_take_them_all) {
  first.limits = {.file_bytes = 100, .total_bytes = 150, .count = 6};
  for (const std::vector<size_t>& sizes : {std::vector<size_t>{90, 90}, {1, 1, 1, 1}, {101}}) {
    Process(first).hold();
    write_file(first.files / "config", "closed");
    for (size_t i = 0; i < sizes.size(); i++)
      write_file(first.files / ("new" + std::to_string(i)), std::string(sizes[i], 'x'));
    Process(first).hold();
    CHECK(first.stored_files() == original);
  }
}

TEST(FilesEdits, deleting_most_files_of_a_directory_needs_an_order) {
  add_uploads("uploads", 30);
  add_uploads("other", 100);
  run_and_stop();
  const Files stored = first.stored_files();
  delete_uploads(20);
  edit();
  {
    Process holder(first);
    holder.hold();
    STRCMP_EQUAL("./uploads/", holder.plan.emptied_directory.c_str());
    CHECK(first.stored_files() == stored && files_in(first.files) == stored);
    CHECK(first.contents_aside() == Contents({"closed"}));
    holder.stop();
  }

  delete_uploads(20);
  edit();
  const Files edited = files_in(first.files);
  first.choose({.aside_directory = "", .keys = {"./uploads"}, .takes_deletions = true});
  Process(first).hold();
  CHECK(first.stored_files() == edited);
}

TEST(FilesEdits, a_renamed_directory_and_fewer_deletions_need_no_order) {
  add_uploads("uploads", 40);
  add_uploads("other", 30);
  for (const int count : {20, 39}) {
    run_and_stop();
    delete_uploads(count);
    if (count == 20) fs::rename(first.files / "other", first.files / "renamed");
    const Files edited = files_in(first.files);
    Process(first).hold();
    CHECK(first.stored_files() == edited);
  }
}

TEST(FilesEdits, a_later_run_elsewhere_counts_even_without_changes) {
  run_and_stop();
  edit();
  Process(second).hold();
  expect_undone();
}

TEST(FilesEdits, edits_do_not_count_after_a_forced_recovery) {
  run_and_stop();
  edit();
  first.lineage++;
  expect_undone();
}

TEST(FilesEdits, a_recreated_directory_is_no_edit) {
  run_and_stop();
  fs::remove_all(first.files);
  fs::create_directory(first.files);
  edit();
  expect_undone();
}

TEST(FilesEdits, a_restored_disk_is_no_edit) {
  run_and_stop([this] { edit(); });
  write_file(first.files / "plugins/temporary", "");
  fs::remove(first.files / "plugins/temporary");
  expect_undone();
}

TEST(FilesEdits, a_read_of_a_restored_database_is_no_edit) {
  run_and_stop([this] { write_file(first.files / "config", "of an older disk"); });
  write_file(first.files / "config-shm", "");
  Process(first).hold();
  CHECK(first.stored_files() == original);
}

TEST(FilesEdits, a_stored_file_that_an_older_one_replaces_is_kept) {
  run_and_stop();
  write_file(first.files / "config", "of a backup");
  fs::last_write_time(first.files / "config",
                      fs::last_write_time(first.files / "config") - std::chrono::hours(1));
  Process(first).hold();
  CHECK(first.stored_files().at("config") == "of a backup");
  CHECK(first.contents_deleted() == Contents({"open"}));
}

TEST(FilesEdits, a_directory_that_was_moved_behind_a_link_keeps_its_stored_files) {
  run_and_stop();
  fs::rename(first.files / "plugins", scratch.path() / "disk");
  fs::create_symlink("../disk", first.files / "plugins");
  for (int run = 0; run < 2; run++) {
    Process holder(first);
    holder.hold();
    CHECK(holder.unprotected().at("plugins") == Cause::kOutsideLink);
    CHECK(first.stored_files() == original);
  }
  CHECK(first.contents_deleted().empty());
}

TEST(FilesEdits, an_emptied_directory_is_no_edit) {
  run_and_stop();
  for (const auto& [path, content] : original) fs::remove(first.files / path);
  Process(first).hold();
  CHECK(files_in(first.files) == original);
}

TEST(FilesEdits, an_interrupted_repair_is_no_edit) {
  for (unsigned steps = 0;; steps++) {
    run_and_stop([this] { write_file(first.files / "config", "of an older disk"); });
    try {
      Process holder(first);
      crash_after(steps);
      holder.hold();
      return;
    } catch (const Crash&) {
      before_step = {};
    }
    Process(first).hold();
    CHECK(first.stored_files() == original);
    fs::remove_all(
        first.aside);  // because each copy that a crash has left there adds steps to the next repair
  }
}

TEST(FilesEdits, a_waiter_keeps_deleted_files_for_a_day_or_until_space_is_short) {
  Process holder(first);
  holder.hold();
  const auto delete_config = [&](const char* content) {
    write_file(first.files / "config", content);
    must_work(holder.flush());
    must_work(Process(second).update());
    fs::remove(first.files / "config");
    must_work(holder.flush());
    must_work(Process(second).update(Comparison::kChanges));
  };
  constexpr time_t kHour = 3600;
  const DeletedFiles kept(second.deleted);
  const time_t before = ::time(nullptr);
  delete_config("first");
  delete_config("second");
  kept.expire(before + 24 * kHour, Deadline::max());
  CHECK(second.contents_deleted() == Contents({"first", "second"}));

  kept.expire(::time(nullptr) + 25 * kHour, Deadline::max());
  CHECK(fs::is_empty(second.deleted));

  delete_config("third");
  kept.expire(::time(nullptr), Deadline::max(), fs::space(second.deleted).capacity);
  CHECK(fs::is_empty(second.deleted));
}

}  // namespace dqlite::launcher::files::test
