// Another program deletes, replaces or overwrites the file of a database.
#include "vfs/database/file_watcher.h"

#include <thread>

#include "codec/base/log/log_queue.h"
#include "tests/lib/fault_file_system.h"
#include "tests/vfs/database_image.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(FileWatcher) {
  FaultDisk disk;
  FaultFiles files{disk};
  const Image image = random_image(4, 1);
  std::unique_ptr<FileVersions> versions;
  std::unique_ptr<FileWatcher> watcher;
  int missing = 0;
  int restored = 0;

  void setup() override {
    disk.put(kPath, file_of(image, 1));
    auto file = DatabaseFile::open_unrecorded(files, "/n1", kNode, "app.db", false);
    CHECK_TRUE(file.is_ok() && (*file)->establish(record_of(image, kOldIndex)).is_ok());
    versions = std::make_unique<FileVersions>(std::move(*file));
    watcher = std::make_unique<FileWatcher>(*versions, [this] { restored++; });
    watcher->on_missing([this] { missing++; });
  }
};

TEST(FileWatcher, an_intact_file_needs_no_other_thread) {
  CHECK_TRUE(watcher->check().is_ok());
  CHECK_TRUE(watcher->restore_at_exit().is_ok());
  LONGS_EQUAL(0, missing + restored);
}

TEST(FileWatcher, a_deleted_file_is_an_error_until_it_is_restored) {
  disk.drop_file(kPath);
  CHECK_TRUE(watcher->check().code() == Code::kNotFound);
  LONGS_EQUAL(1, missing);
  CHECK_FALSE(disk.content_if_any(kPath).has_value());
  watcher->restore();
  LONGS_EQUAL(1, restored);
  CHECK_TRUE(disk.content_if_any(kPath) == file_of(image, kOldIndex));
  CHECK_TRUE(watcher->check().is_ok());
}

TEST(FileWatcher, a_check_waits_for_the_thread_that_restores_the_file) {
  std::thread restorer;
  watcher->on_missing([&] { restorer = std::thread([this] { watcher->restore(); }); });
  disk.drop_file(kPath);
  const Status checked = watcher->check(Clock::now() + std::chrono::minutes(2));
  restorer.join();
  CHECK_TRUE(checked.is_ok());
}

TEST(FileWatcher, another_file_at_the_path_is_refused_without_a_wait_and_left_alone) {
  const Bytes other = file_of(random_image(3, 2), 1);
  disk.drop_file(kPath);
  disk.put(kPath, other);
  CHECK_TRUE(watcher->check(Clock::now() + std::chrono::hours(1)).code() == Code::kRefused);
  CHECK_TRUE(watcher->restore_at_exit().code() == Code::kRefused);
  CHECK_FALSE(versions->file().state() == FileState::kOverwritten);
  CHECK_TRUE(disk.content_if_any(kPath) == other);
}

TEST(FileWatcher, an_overwritten_file_is_corrupt) {
  disk.put(kPath, file_of(random_image(4, 2), 1));
  CHECK_TRUE(watcher->check().code() == Code::kCorrupt);
  CHECK_TRUE(versions->file().state() == FileState::kOverwritten);
}

TEST(FileWatcher, the_exit_restores_a_file_that_no_check_has_missed) {
  disk.drop_file(kPath);
  CHECK_TRUE(watcher->restore_at_exit().is_ok());
  CHECK_TRUE(disk.content_if_any(kPath) == file_of(image, kOldIndex));
}

TEST(FileWatcher, nobody_waits_for_a_thread_that_is_changing_the_file) {
  disk.put(kPath, file_of(random_image(4, 2), 1));
  (void)base::take_log();
  Status at_exit;
  Status checked;
  MutexLock work(watcher->file_mutex());
  std::thread([&] {
    at_exit = watcher->restore_at_exit();
    checked = watcher->check();
  }).join();
  CHECK_TRUE(at_exit.is_ok());
  CHECK_TRUE(checked.code() == Code::kBusy);
  CHECK_TRUE(base::take_log().empty());
}
