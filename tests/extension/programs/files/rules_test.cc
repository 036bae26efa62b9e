// Each rule of extension/programs/files/README.md that needs no cluster.
#include <CppUTest/TestHarness.h>
#include <unistd.h>

#include <fstream>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesRules) {
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  Process holder{first};

  void follow(Comparison comparison = Comparison::kAll) {
    must_work(Process(second).update(comparison));
  }
  void publish_and_follow() {
    must_work(holder.flush());
    follow(Comparison::kChanges);
  }
  int64_t chunk_count() {
    return value_of(holder.database.number("SELECT count(*) FROM chunk"));
  }
  // Adds an entry as a client could, with the content of the file `plain`.
  void forge(const std::string& key, int64_t mode, const std::string& target = "") {
    const char* copy =
        "REPLACE INTO entry SELECT ?1, version + 1, ?2, owner, owner_group, 0, size, iif(length(?3), ?3, content) FROM entry WHERE key = ?4";
    must_work(holder.database.run(copy, {key, mode, target, std::string("./plain")}));
  }
  static std::string distinct_chunks(size_t count) {
    std::string content;
    for (size_t i = 0; i < count; i++)
      content += std::to_string(i).append(kChunkBytes, ' ').substr(0, kChunkBytes);
    return content;
  }
  static ino_t inode_of(const fs::path& path) {
    FileInfo info{};
    return ::lstat(path.c_str(), &info) == 0 ? info.st_ino : 0;
  }
};

TEST(FilesRules, a_file_that_is_still_open_is_stored) {
  holder.hold();
  std::ofstream open(first.files / "index");
  open << "record" << std::flush;
  publish_and_follow();
  CHECK_EQUAL(std::string("record"), content_at(second.files / "index"));
}

TEST(FilesRules, a_file_that_always_changes_is_named_and_nothing_is_published) {
  holder.hold();
  write_file(first.files / "other", "x");
  before_step = [this] { std::ofstream(first.files / "busy.log", std::ios::app) << "line"; };
  const Status outcome = holder.recorder->flush(Clock::now());
  before_step = {};

  CHECK(outcome.code() == Code::kTimeout);
  STRCMP_CONTAINS("busy.log", outcome.message().c_str());
  follow();
  CHECK(second.snapshot().empty());

  publish_and_follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, a_write_whose_event_is_late_does_not_overtake_an_earlier_change) {
  write_file(first.files / "a", "old");
  holder.hold();
  write_file(first.files / "a", "mid");

  // The file `a` changes through a name whose events the watcher does not see, and its own event follows later.
  fs::create_hard_link(first.files / "a", scratch.path() / "unseen");
  before_step = [this, steps = 0]() mutable {
    if (++steps != 2) return;
    write_file(first.files / "b", "earlier");
    write_file(scratch.path() / "unseen", "new");
  };
  must_work(holder.flush());
  before_step = {};

  follow();
  CHECK_EQUAL(std::string("new earlier"),
              content_at(second.files / "a") + " " + content_at(second.files / "b"));
}

TEST(FilesRules, after_an_overflow_everything_is_compared) {
  write_file(first.files / "deleted", "x");
  holder.hold();
  std::ofstream files[] = {std::ofstream(first.files / "a"), std::ofstream(first.files / "b")};
  const size_t limit = std::stoul(content_at("/proc/sys/fs/inotify/max_queued_events"));
  for (size_t i = 0; i <= limit; i++) files[i % 2] << "." << std::flush;

  fs::remove(first.files / "deleted");
  fs::create_directory(first.files / "new");
  publish_and_follow();
  LONGS_EQUAL(1, holder.watch->overflows());

  write_file(first.files / "new/file", "watched");
  publish_and_follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, an_upload_is_published_while_it_is_open_and_its_rename_stores_nothing_again) {
  holder.hold();
  const std::string content = distinct_chunks(160);
  std::ofstream upload(first.files / "upload");
  upload << content << std::flush;
  publish_and_follow();
  CHECK(content == content_at(second.files / "upload"));
  LONGS_EQUAL(160, chunk_count());

  upload.close();
  fs::rename(first.files / "upload", first.files / "final");
  publish_and_follow();
  CHECK(content == content_at(second.files / "final"));
  LONGS_EQUAL(160, chunk_count());
}

TEST(FilesRules, the_store_shrinks_after_a_deletion_although_a_large_file_stays_open) {
  const std::string content = distinct_chunks(640);
  write_file(first.files / "deleted", content);
  holder.hold();
  std::ofstream log(first.files / "log");
  log << std::string(kLargeFileBytes + 1, '.') << std::flush;
  write_file(first.files / "kept", "at the end of the store");
  fs::remove(first.files / "deleted");
  must_work(holder.flush());
  while (value_of(holder.recorder->do_background_work())) {
  }

  CHECK(fs::file_size(first.store) < content.size() / 2);
  log.close();
  publish_and_follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, a_store_without_an_application_id_keeps_its_content) {
  write_file(first.files / "file", "stored");
  holder.hold();
  must_work(holder.database.run_script("DROP TABLE last_run; PRAGMA application_id = 0"));

  Process(second).hold();
  CHECK(first.snapshot() == second.snapshot());
  CHECK(value_of(holder.store.exists()));
  CHECK(value_of(holder.store.last_runs()).empty());
}

TEST(FilesRules, a_database_of_the_application_does_not_become_the_store) {
  must_work(holder.database.run_script("PRAGMA auto_vacuum = FULL; CREATE TABLE own(x)"));
  STRCMP_CONTAINS("choose another lock", holder.store.create().message().c_str());
  LONGS_EQUAL(1, value_of(holder.database.number("SELECT count(*) FROM sqlite_schema")));
  LONGS_EQUAL(1, value_of(holder.database.number("PRAGMA auto_vacuum")));
}

TEST(FilesRules, a_directory_with_excluded_files_is_not_replaced_and_the_remedy_is_named) {
  fs::create_directory(first.files / "place");
  holder.hold();
  follow();
  write_file(second.files / "place/dqlite-node.txt", "excluded");
  fs::remove(first.files / "place");
  write_file(first.files / "place", "a file");
  must_work(holder.flush());

  STRCMP_CONTAINS("move it away", Process(second).update().message().c_str());
  fs::rename(second.files / "place", scratch.path() / "moved");
  follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, the_end_of_the_program_closes_a_file_that_was_only_truncated) {
  write_file(first.files / "large", "");
  holder.hold();
  fs::resize_file(first.files / "large", kLargeFileBytes + 1);
  must_work(holder.flush());
  holder.recorder->close_files();
  publish_and_follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, a_large_file_that_is_changed_by_its_path_does_not_count_as_open) {
  holder.hold();
  write_file(first.files / "video", std::string(kLargeFileBytes + 2, 'v'));
  fs::resize_file(first.files / "video", kLargeFileBytes + 1);
  publish_and_follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, a_directory_that_only_excluded_files_have_kept_is_stored) {
  Process(second).hold();
  fs::create_directory(first.files / "user");
  write_file(first.files / "user" / "dqlite-node.txt", "excluded");
  holder.hold();
  write_file(first.files / "user" / "settings", "acknowledged");
  must_work(holder.flush());
  follow();
  CHECK_EQUAL(std::string("acknowledged"), content_at(second.files / "user" / "settings"));
}

TEST(FilesRules, a_renamed_directory_copies_nothing_and_unused_chunks_are_deleted) {
  fs::create_directory(first.files / "old");
  write_file(first.files / "old/file", distinct_chunks(3));
  holder.hold();
  follow();
  const ino_t inode = inode_of(second.files / "old/file");

  fs::rename(first.files / "old", first.files / "new");
  publish_and_follow();
  LONGS_EQUAL(inode, inode_of(second.files / "new/file"));
  LONGS_EQUAL(3, chunk_count());

  fs::remove(first.files / "new/file");
  must_work(holder.flush());
  must_work(holder.recorder->do_background_work().status());
  LONGS_EQUAL(0, chunk_count());
}

TEST(FilesRules, a_waiter_that_has_missed_forgotten_deletions_compares_everything) {
  write_file(first.files / "deleted", "x");
  holder.hold();
  follow();
  fs::remove(first.files / "deleted");
  must_work(holder.flush());
  must_work(
      holder.database.run_script("DELETE FROM entry WHERE mode = 0; DELETE FROM batch WHERE version = 1"));

  follow(Comparison::kChanges);
  CHECK(second.snapshot().empty());
  CHECK(second.contents_aside().empty());
}

TEST(FilesRules, only_known_versions_are_deleted_or_replaced) {
  for (const char* name : {"changed", "deleted", "edited here"}) write_file(first.files / name, "stored");
  holder.hold();
  write_file(second.files / "unknown", "mine");
  write_file(second.files / "changed", "older");
  follow();
  CHECK(second.contents_aside() == Contents({"mine", "older"}));

  write_file(second.files / "edited here", "edited");
  write_file(first.files / "changed", "new");
  fs::remove(first.files / "deleted");
  fs::remove(first.files / "edited here");
  publish_and_follow();
  CHECK(second.contents_aside() == Contents({"mine", "older", "edited"}));
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, a_plan_that_deletes_an_unknown_version_is_not_carried_out) {
  write_file(first.files / "file", "stored");
  holder.hold();
  write_file(second.files / "file", "the only copy");

  Process waiter(second);
  Mirror mirror(waiter.tree, waiter.store, waiter.applied, {second.aside, second.deleted});
  const Result<Plan> done = mirror.update(Comparison::kAll, [](const Plan& plan) {
    for (auto& [key, item] : const_cast<Plan&>(plan).items) {
      if (item.disposal == Disposal::kMoveAside) item.disposal = Disposal::kDelete;
    }
  });
  STRCMP_CONTAINS("internal check failed", done.status().message().c_str());
  STRCMP_EQUAL("the only copy", content_at(second.files / "file").c_str());

  must_work(waiter.update());
  CHECK(second.contents_aside() == Contents({"the only copy"}));
}

TEST(FilesRules, a_file_that_changes_just_before_its_deletion_is_moved_aside) {
  write_file(first.files / "file", "stored");
  holder.hold();
  follow();
  fs::remove(first.files / "file");
  must_work(holder.flush());

  // The first step examines the file, and the second removes it.
  Process waiter(second);
  before_step = [this, steps = 0]() mutable {
    if (++steps == 2) write_file(second.files / "file", "written meanwhile");
  };
  must_work(waiter.update(Comparison::kChanges));
  CHECK(second.contents_aside() == Contents({"written meanwhile"}));
}

TEST(FilesRules, files_of_a_replaced_store_are_no_longer_known) {
  write_file(first.files / "file", "former");
  holder.hold();
  follow();

  Machine third(scratch.path(), "n3");
  third.patterns = second.patterns = {"*.log"};
  Process(third).hold();
  follow(Comparison::kChanges);
  CHECK(second.contents_aside() == Contents({"former"}));

  write_file(first.files / "file", "late");
  CHECK(holder.flush().code() == Code::kPoisoned);
}

TEST(FilesRules, databases_and_excluded_paths_are_neither_stored_nor_touched) {
  Machine own(scratch.path(), "n3");
  for (Machine* machine : {&own, &second}) {
    machine->patterns = {"*.log", "data/cache"};
    machine->databases = {"app.db"};
    fs::create_directories(machine->files / "data/cache");
    fs::create_directories(machine->files / "dqlite-node");
    for (const char* name :
         {"app.db", "app.db-journal", "app.db.aside-1", "dqlite-node/log", "data/x.log", "data/cache/x"})
      write_file(machine->files / name, machine->files);
  }
  write_file(second.files / "tenant.db", "SQLite format 3");
  write_file(second.files / "tenant.db-wal", "frames");
  const Snapshot before = second.snapshot();

  Process other(own);
  other.hold();
  LONGS_EQUAL(2, other.writer->head().count);  // data, and data/cache without its content
  follow();
  CHECK(before == second.snapshot());

  fs::remove_all(own.files / "data");
  must_work(other.flush());
  follow();
  CHECK(before == second.snapshot());
}

TEST(FilesRules, a_stale_journal_of_a_stored_database_is_moved_aside) {
  write_file(first.files / "budget.db", "SQLite format 3 new");
  holder.hold();
  write_file(second.files / "budget.db", "SQLite format 3 old");
  write_file(second.files / "budget.db-wal", "frames");
  follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, an_empty_directory_is_filled_and_deletes_nothing) {
  write_file(first.files / "file", "stored");
  holder.hold();
  follow();
  fs::remove(second.files / "file");

  Process(second).hold();
  CHECK_EQUAL(std::string("stored"), content_at(second.files / "file"));
}

TEST(FilesRules, a_deleted_directory_is_no_deletion_of_its_files) {
  write_file(first.files / "file", "stored");
  holder.hold();
  fs::remove_all(first.files);
  fs::create_directory(first.files);

  CHECK(holder.flush().code() == Code::kPoisoned);
  follow();
  CHECK_EQUAL(std::string("stored"), content_at(second.files / "file"));
}

TEST(FilesRules, forged_entries_leave_no_directory_and_gain_no_privilege) {
  const fs::path outside = scratch.path() / "outside";
  fs::create_directory(outside);
  write_file(first.files / "plain", "content");
  holder.hold();
  follow();

  forge("./link", S_IFLNK | 0777, outside);
  forge("./setuid", S_IFREG | 06755);
  forge("./device", S_IFCHR | 0666);
  for (const std::string& key :
       {std::string("./../outside/up"), std::string("./link/through"), (outside / "absolute").string(),
        std::string("./dqlite-node"), std::string("./nul\0x", 7)})
    forge(key, S_IFREG | 0644);

  CHECK_FALSE(Process(second).update(Comparison::kChanges).is_ok());
  Process waiter(second);
  must_work(waiter.update());
  CHECK_FALSE(waiter.plan.invalid_key.empty());
  CHECK(fs::is_empty(outside));
  LONGS_EQUAL(3, second.snapshot().size());
  LONGS_EQUAL(0755, static_cast<int>(fs::status(second.files / "setuid").permissions()));
}

TEST(FilesRules, a_changed_chunk_is_never_written) {
  write_file(first.files / "file", "content");
  holder.hold();
  must_work(holder.database.run("UPDATE chunk SET data = 'CONTENT'"));

  CHECK(Process(second).update().code() == Code::kCorrupt);
  CHECK(second.snapshot().empty());
}

TEST(FilesRules, input_beyond_a_total_limit_is_named_and_stored_once_it_is_gone) {
  first.limits = {.total_bytes = 15, .count = 3};
  holder.hold();
  const auto expect_refusal = [this](const char* name, const char* content, const char* cause) {
    write_file(first.files / name, content);
    STRCMP_CONTAINS(cause, holder.flush().message().c_str());
    fs::remove(first.files / name);
    publish_and_follow();
  };

  write_file(first.files / "a", "0123456789");
  expect_refusal("b", "0123456789", "the files are too large");
  write_file(first.files / "b", "");
  write_file(first.files / "c", "");
  expect_refusal("d", "", "too many files");
  CHECK(first.snapshot() == second.snapshot());
}

TEST(FilesRules, a_corrupt_local_state_is_replaced) {
  write_file(first.files / "file", "stored");
  holder.hold();
  write_file(second.state, std::string(8192, 'x'));
  follow();
  CHECK(first.snapshot() == second.snapshot());
}

TEST_GROUP(FilesDecisions){};

TEST(FilesDecisions, options_that_mean_the_same_have_one_text) {
  const auto text = [](const std::vector<std::string>& directories, const std::vector<std::string>& patterns,
                       const char* node) {
    const Result<Selection> selection = Selection::of(directories, patterns, node);
    return selection.is_ok() ? selection->text() : selection.status().message();
  };
  const std::string expected = "--files ./up/ --files /none/x/ --files-exclude '*.log' --files-exclude /a/b";
  CHECK_EQUAL(expected, text({"/none/one/up", "/none/x"}, {"a/b", "*.log"}, "/none/one"));
  CHECK_EQUAL(expected, text({"/none/x/", "/none/two/./up//", "/none/x"}, {"*.log", "./a/b/"}, "/none/two"));

  STRCMP_CONTAINS("overlaps", text({"/none/x", "/none/x/y"}, {}, "/none/one").c_str());
  STRCMP_CONTAINS("whole file system", text({"/"}, {}, "/none/one").c_str());
  STRCMP_CONTAINS("belongs to the node", text({"/none/one/dqlite-node"}, {}, "/none/one").c_str());
  STRCMP_CONTAINS("invalid --files-exclude", text({"/none/x"}, {"../y"}, "/none/one").c_str());
}

}  // namespace dqlite::launcher::files::test
