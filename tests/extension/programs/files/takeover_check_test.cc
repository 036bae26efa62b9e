// The permissions that would stop the program on a waiter. Mounts, full disks and inotify need the namespaces of tests/process/files.
#include "extension/programs/files/waiter/takeover_check.h"

#include <CppUTest/TestHarness.h>
#include <unistd.h>

#include "tests/extension/programs/files/machines.h"

namespace dqlite::launcher::files::test {

TEST_GROUP(FilesTakeoverCheck) {
  AsUser user{AsUser::kProgram};
  Scratch scratch;
  Machine first{scratch.path(), "n1"};
  Machine second{scratch.path(), "n2"};
  Process holder{first};
  Process waiter{second};
  TakeoverCheck check{waiter.tree, waiter.store};

  void setup() override {
    fs::create_directories(first.files / "uploads/2027");
    fs::create_directory(first.files / "release");
    ::chmod((first.files / "release").c_str(), 0555);
    holder.hold();
    must_work(waiter.update());
  }
  std::string obstacle() {
    const TakeoverObstacle found = value_of(check.run(holder.writer->head().position));
    CHECK_FALSE(found.prevents_start);
    return found.text;
  }
  void expect_unwritable(const fs::path& path) {
    STRCMP_CONTAINS(("cannot write to " + path.string() + ": ").c_str(), obstacle().c_str());
  }
};

TEST(FilesTakeoverCheck, a_directory_that_the_holder_cannot_write_either_is_no_obstacle) {
  STRCMP_EQUAL("", obstacle().c_str());
  CHECK_EQUAL(4, check.watch_count());
}

TEST(FilesTakeoverCheck, a_comparison_repairs_the_mode_of_a_subdirectory_but_not_of_a_selected_one) {
  ::chmod((second.files / "uploads/2027").c_str(), 0555);
  expect_unwritable(second.files / "uploads/2027");
  must_work(waiter.update());
  STRCMP_EQUAL("", obstacle().c_str());

  ::chmod(second.files.c_str(), 0555);
  must_work(waiter.update());
  expect_unwritable(second.files);
  ::chmod(second.files.c_str(), 0755);
  STRCMP_EQUAL("", obstacle().c_str());
}

TEST(FilesTakeoverCheck, a_directory_that_was_stored_after_the_last_check_counts) {
  STRCMP_EQUAL("", obstacle().c_str());
  fs::create_directory(first.files / "new");
  must_work(holder.flush());
  STRCMP_EQUAL("", obstacle().c_str());
  CHECK_EQUAL(5, check.watch_count());

  must_work(waiter.update());
  ::chmod((second.files / "new").c_str(), 0555);
  expect_unwritable(second.files / "new");
}

}  // namespace dqlite::launcher::files::test
