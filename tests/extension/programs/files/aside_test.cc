// The files that were moved aside.
#include <CppUTest/TestHarness.h>

#include <fstream>

#include "extension/node/advice/files_status.h"
#include "extension/programs/files/local/aside_files.h"
#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesAside) {
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  Process holder{first};
  Process waiter{second};

  void setup() override {
    second.aside = scratch.path().string() + base::kFilesAsideDirectory;
    fs::create_directories(scratch.path().string() + base::kFilesStateDirectory);
    holder.hold();
  }
  void write_on_waiter(const Files& written) {
    for (const auto& [path, content] : written) {
      fs::create_directories((second.files / path).parent_path());
      write_file(second.files / path, content);
    }
    must_work(waiter.update());
  }
  [[nodiscard]] size_t update_count() const {
    return static_cast<size_t>(std::distance(fs::directory_iterator(second.aside), {}));
  }
};

TEST(FilesAside, an_identical_file_is_kept_once_in_the_newest_directory) {
  write_on_waiter({{"jobs/report", "same"}, {"log", "monday"}});
  write_on_waiter({{"jobs/report", "same"}, {"log", "friday"}});
  write_on_waiter({{"jobs/report", "same"}, {"log", "monday"}, {"copy", "same"}});

  CHECK(second.contents_aside() == (Contents{"friday", "monday", "same", "same"}));
  CHECK_EQUAL(2, update_count());
  for (const fs::directory_entry& update : fs::directory_iterator(second.aside))
    CHECK_EQUAL(fs::exists(update.path() / "copy") ? 3U : 1U, files_in(update).size());
}

TEST(FilesAside, a_database_stays_beside_a_wal_that_differs) {
  write_on_waiter({{"db", "pages"}, {"db-wal", "commit 1"}, {"db-shm", "index 1"}});
  write_on_waiter({{"db", "pages"}, {"db-wal", "commit 2"}, {"db-shm", "index 2"}});
  write_on_waiter({{"db", "pages"}, {"db-wal", "commit 2"}, {"db-shm", "index 3"}});
  CHECK(second.contents_aside() ==
        (Contents{"commit 1", "commit 2", "index 1", "index 3", "pages", "pages"}));
}

TEST(FilesAside, a_file_that_is_still_written_replaces_no_copy) {
  write_on_waiter({{"log", "begin"}});
  std::ofstream file(second.files / "log");
  file << "begin" << std::flush;
  must_work(waiter.update());

  file.seekp(0) << "other" << std::flush;
  CHECK(second.contents_aside() == (Contents{"begin", "other"}));
}

TEST(FilesAside, an_order_deletes_only_what_it_has_listed_and_follows_no_link) {
  write_file(first.files / "precious", "outside");
  fs::create_directory_symlink(first.files, second.files / "link");
  write_on_waiter({{"a/old", "listed"}, {"changed", "before"}});
  const std::vector<AsideFile> listed = value_of(list_aside(second.aside));
  CHECK_EQUAL(3, listed.size());

  write_file(second.aside / listed[1].relative, "afterward");
  write_on_waiter({{"new", "later"}});
  CHECK_EQUAL(2, value_of(delete_aside(second.aside, listed)).size());
  CHECK(second.contents_aside() == (Contents{"afterward", "later"}));
  CHECK(fs::exists(first.files / "precious"));
}

TEST(FilesAside, the_summary_counts_only_until_the_next_files_arrive) {
  const std::string node = scratch.path();
  CHECK_FALSE(extension::has_files_aside(node));
  write_on_waiter({{"a", "12345"}, {"b", "678"}});
  AsideSummary(node).refresh();
  STRCMP_CONTAINS("(2 files, 8 bytes, the newest moved at 2",
                  extension::files_warnings(node).at(0).text.c_str());

  wait_for_file_clock();
  write_on_waiter({{"c", "9"}});
  CHECK_FALSE(extension::read_files_aside(node));
  CHECK(extension::has_files_aside(node));

  for (const auto& [path, content] : files_in(second.aside)) fs::remove(second.aside / path);
  AsideSummary(node).refresh();
  CHECK_FALSE(extension::has_files_aside(node));
}

}  // namespace dqlite::launcher::files::test
