#include "vfs/replica/quiet_files.h"

#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(QuietFiles) {
  QuietFiles files;

  void note(const QuietFiles::Sample& sample, int at_ms) {
    files.note(sample, Deadline() + std::chrono::milliseconds(at_ms), std::chrono::seconds(1));
  }
};

TEST(QuietFiles, a_file_is_due_a_second_after_its_own_last_commit) {
  note({{"busy", 5}, {"idle", 4}}, 0);
  note({{"busy", 6}, {"idle", 4}}, 999);
  CHECK_FALSE(files.take().has_value());
  note({{"busy", 7}, {"idle", 4}}, 1000);
  CHECK(files.next_due() < files.next_sample());
  CHECK(files.take() == "idle");
  CHECK_FALSE(files.take().has_value());
  CHECK(files.next_due() == files.next_sample());
}

TEST(QuietFiles, the_oldest_file_is_first_and_a_failed_one_waits_again) {
  note({{"b", 4}}, 0);
  note({{"a", 5}, {"b", 4}}, 250);
  note({{"a", 5}, {"b", 4}}, 2000);
  CHECK(files.take() == "b");
  note({{"a", 5}, {"b", 4}}, 2250);
  CHECK(files.take() == "a");
  CHECK_FALSE(files.take().has_value());
  note({{"b", 4}}, 3250);
  CHECK(files.take() == "b");
}
