// Somebody deletes the database file, or moves another one over it, while the node has it open.
#include "tests/lib/fault_file_system.h"
#include "tests/vfs/database_image.h"
#include "vfs/file/database_file.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

namespace {

const char kOtherPath[] = "/n1/moved-away.db";

}  // namespace

TEST_GROUP(DatabaseFilePath) {
  FaultDisk disk;
  const Image image = random_image(6, 1);
  const Image next = random_image(7, 2);
  const Bytes foreign = file_of(random_image(3, 3), 1);

  std::unique_ptr<DatabaseFile> make(FaultFiles & files) {
    disk.put(kPath, file_of(image, 1));
    auto file = DatabaseFile::open_unrecorded(files, "/n1", kNode, "app.db", false);
    CHECK_TRUE(file.is_ok());
    CHECK_TRUE((*file)->establish(record_of(image, kOldIndex)).is_ok());
    disk.sync_all();
    return std::move(*file);
  }

  Status open() {
    FaultFiles files(disk);
    return DatabaseFile::open(files, "/n1", kNode, 7).status();
  }

  bool is_whole(const Image& expected, uint64_t index) {
    return disk.content_if_any(kPath) == file_of(expected, index);
  }
};

TEST(DatabaseFilePath, a_deleted_file_is_written_anew_and_continues) {
  FaultFiles files(disk);
  auto file = make(files);
  CHECK_TRUE(file->has_path());
  CHECK_FALSE(*file->ensure_path());
  disk.drop_file(kPath);
  CHECK_FALSE(file->has_path());
  CHECK_TRUE(*file->ensure_path());
  CHECK_TRUE(file->has_path());
  CHECK_TRUE(is_whole(image, kOldIndex));
  Bytes page(image.page_size);
  CHECK_TRUE(file->read(3, page).is_ok());
  CHECK_TRUE(page == image.pages[2]);
  CHECK_TRUE(file->checkpoint(record_of(next, kNewIndex), changed_pages(image, next), soon()).is_ok());
  CHECK_TRUE(is_whole(next, kNewIndex));
  file.reset();
  disk.power_loss();
  CHECK_TRUE(open().is_ok());
  CHECK_TRUE(is_whole(next, kNewIndex));
}

TEST(DatabaseFilePath, another_file_at_its_path_is_left_alone_until_it_is_moved_away) {
  FaultFiles files(disk);
  auto file = make(files);
  disk.drop_file(kPath);
  disk.put(kPath, foreign);
  for (int i = 0; i < 2; i++) {
    const Status refused = file->ensure_path().status();
    CHECK_TRUE(refused.code() == Code::kRefused);
    STRCMP_CONTAINS("another file has replaced this node's database at /n1/app.db",
                    refused.message().c_str());
    CHECK_TRUE(disk.content_if_any(kPath) == foreign);
  }
  disk.drop_file(kPath);
  CHECK_TRUE(*file->ensure_path());
  CHECK_TRUE(is_whole(image, kOldIndex));
}

TEST(DatabaseFilePath, an_empty_file_that_sqlite_made_at_its_path_gives_way) {
  FaultFiles files(disk);
  auto file = make(files);
  disk.drop_file(kPath);
  disk.put(kPath, {});
  CHECK_TRUE(*file->ensure_path());
  CHECK_TRUE(is_whole(image, kOldIndex));
}

TEST(DatabaseFilePath, what_lost_its_path_comes_back_with_the_first_start_that_finds_the_path_free) {
  {
    FaultFiles files(disk);
    auto file = make(files);
    disk.drop_file(kPath);
    disk.put(kPath, foreign);
    CHECK_FALSE(file->ensure_path().is_ok());
  }
  disk.power_loss();
  const Status refused = open();
  CHECK_TRUE(refused.code() == Code::kRefused);
  STRCMP_CONTAINS("Move it away", refused.message().c_str());
  CHECK_TRUE(disk.content_if_any(kPath) == foreign);
  disk.drop_file(kPath);
  const Status opened = open();
  if (!opened) FAIL(opened.message().c_str());
  CHECK_TRUE(is_whole(image, kOldIndex));
  CHECK_TRUE(open().is_ok());
}

TEST(DatabaseFilePath, a_file_that_is_put_back_is_taken_again) {
  FaultFiles files(disk);
  auto file = make(files);
  CHECK_TRUE(files.rename(kPath, kOtherPath).is_ok());
  disk.put(kPath, foreign);
  CHECK_FALSE(file->ensure_path().is_ok());
  CHECK_TRUE(files.rename(kOtherPath, kPath).is_ok());
  CHECK_FALSE(*file->ensure_path());
  CHECK_TRUE(file->checkpoint(record_of(next, kNewIndex), changed_pages(image, next), soon()).is_ok());
  CHECK_TRUE(is_whole(next, kNewIndex));
  file.reset();
  disk.sync_all();
  disk.kill();
  CHECK_TRUE(open().is_ok());
}

TEST(DatabaseFilePath, a_file_deleted_in_the_midst_of_a_checkpoint_is_whole_afterwards) {
  FaultFiles files(disk);
  auto file = make(files);
  disk.at_next_read([&] { disk.drop_file(kPath); });
  CHECK_TRUE(file->checkpoint(record_of(next, kNewIndex), changed_pages(image, next), soon()).is_ok());
  CHECK_TRUE(*file->ensure_path());
  CHECK_TRUE(is_whole(next, kNewIndex));
  file.reset();
  disk.power_loss();
  CHECK_TRUE(open().is_ok());
}

TEST(DatabaseFilePath, a_file_deleted_before_anything_was_in_it_is_made_again) {
  FaultFiles files(disk);
  auto file = DatabaseFile::open_unrecorded(files, "/n1", kNode, "app.db", true);
  disk.drop_file(kPath);
  CHECK_TRUE((*file)->establish(record_of(Image{}, kOldIndex)).is_ok());
  CHECK_TRUE(disk.content_if_any(kPath).has_value());
  file = DatabaseFile::open_unrecorded(files, "/n1", kNode, "other.db", true);
  disk.drop_file("/n1/other.db");
  disk.put("/n1/other.db", foreign);
  CHECK_TRUE((*file)->establish(record_of(Image{}, kOldIndex)).code() == Code::kBusy);
  CHECK_TRUE(disk.content_if_any("/n1/other.db") == foreign);
}

TEST(DatabaseFilePath, a_file_that_somebody_wrote_into_is_found_out_before_it_becomes_a_mixture) {
  FaultFiles files(disk);
  auto file = make(files);
  disk.put(kPath, {});
  CHECK_FALSE(file->has_path());
  CHECK_TRUE(file->ensure_path().status().code() == Code::kCorrupt);
  const Bytes other = file_of(random_image(8, 3), 1);
  disk.put(kPath, other);
  CHECK_FALSE(file->has_path());
  CHECK_TRUE(file->ensure_path().status().code() == Code::kCorrupt);
  CHECK_TRUE(disk.content_if_any(kPath) == other);
  // Pages from other members repair the file.
  for (uint32_t number = 1; number <= image.pages.size(); number++) {
    CHECK_TRUE(file->repair({shared_page(number, image.pages[number - 1])}).is_ok());
  }
  CHECK_FALSE(*file->ensure_path());
  CHECK_TRUE(file->checkpoint(record_of(next, kNewIndex), changed_pages(image, next), soon()).is_ok());
  CHECK_TRUE(is_whole(next, kNewIndex));
}

TEST(DatabaseFilePath, a_checkpoint_that_failed_is_not_taken_for_somebody_who_wrote_into_the_file) {
  bool is_reached = true;
  int failed = 0;
  for (uint64_t call = 1; is_reached; call++) {
    disk.reset(call);
    FaultFiles files(disk);
    auto file = make(files);
    bool is_corrupt = false;
    file->watch_corruption([&](uint32_t, const Status&) { is_corrupt = true; });
    disk.fail_call(call, Code::kIo);
    (void)file->checkpoint(record_of(next, kNewIndex), changed_pages(image, next), soon());
    is_reached = disk.recent_calls() >= call;
    disk.forgive();
    if (!file->failure()) failed++;
    is_corrupt = false;  // page 1 counts as corrupt if its read failed
    const Result<bool> kept = file->ensure_path();
    if (!kept) FAIL(kept.status().message().c_str());
    CHECK_FALSE(is_corrupt);
  }
  CHECK_TRUE(failed > 0);
}

TEST(DatabaseFilePath, what_others_put_beside_the_file_makes_a_checkpoint_wait) {
  FaultFiles files(disk);
  auto file = make(files);
  for (const char* name : {"/n1/app.db-journal", "/n1/app.db-wal"}) {
    Bytes bytes(2000, 1);
    const uint8_t magic[] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
    std::copy(std::begin(magic), std::end(magic), bytes.begin());
    disk.put(name, bytes);
    const Status busy =
        file->checkpoint(record_of(next, kNewIndex), changed_pages(image, next), soon()).status();
    CHECK_TRUE(busy.code() == Code::kBusy);
    STRCMP_CONTAINS(name, busy.message().c_str());
    CHECK_TRUE(disk.content_if_any(name) == bytes);
    disk.drop_file(name);
  }
  CHECK_TRUE(file->checkpoint(record_of(next, kNewIndex), changed_pages(image, next), soon()).is_ok());
}

// Wherever the machine stops, the whole database is there, or was lost with the deleted file. There is never
// half of it, and no file of somebody else is touched.
TEST(DatabaseFilePath, B12_a_stop_at_any_call_leaves_the_whole_file_or_none) {
  bool seen_lost = false, seen_whole = false;
  for (const bool is_replaced : {false, true}) {
    bool stopped = true;
    for (uint64_t call = 1; stopped; call++) {
      for (const bool is_power : {true, false}) {
        disk.reset(call);
        bool kept = false;
        {
          FaultFiles files(disk);
          auto file = make(files);
          disk.drop_file(kPath);
          if (is_replaced) disk.put(kPath, foreign);
          disk.crash_at(call);
          const Result<bool> written = file->ensure_path();
          kept = written && *written;
          stopped = disk.is_off();
        }
        is_power ? disk.power_loss() : disk.kill();
        if (is_replaced) {
          CHECK_TRUE(open().code() == Code::kRefused);
          CHECK_TRUE(disk.content_if_any(kPath) == foreign);
          disk.drop_file(kPath);
        }
        const Status opened = open();
        CHECK_TRUE(opened.is_ok() || (stopped && opened.code() == Code::kRefused));
        CHECK_TRUE(opened.is_ok() ? is_whole(image, kOldIndex) : !disk.content_if_any(kPath).has_value());
        CHECK_TRUE(opened.is_ok() || !kept);
        (opened ? seen_whole : seen_lost) = true;
      }
    }
  }
  CHECK_TRUE(seen_lost && seen_whole);
}
