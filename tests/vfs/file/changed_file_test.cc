// Plain SQLite writes to a database file while no node runs, and the node takes the file as its newest state.
#include "vfs/file/changed_file.h"

#include "tests/lib/fault_file_system.h"
#include "tests/vfs/database_image.h"
#include "tests/vfs/stock_rollback.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(ChangedFile) {
  FaultDisk disk;
  const Image image = random_image(6, 1);
  const Image changed = random_image(8, 2);

  void put_image() {
    FaultFiles files(disk);
    disk.put(kPath, file_of(image, 1));
    auto file = DatabaseFile::open_unrecorded(files, "/n1", kNode, "app.db", false);
    CHECK_TRUE((*file)->establish(record_of(image, kOldIndex)).is_ok());
    file->reset();
    disk.sync_all();
    disk.kill();
  }

  KnownFile known() {
    FaultFiles files(disk);
    const auto all = known_files(files, "/n1", kNode);
    CHECK_TRUE(all.is_ok() && all->size() == 1);
    return all->front();
  }

  bool is_changed() {
    FaultFiles files(disk);
    return *was_changed_by_sqlite(files, known());
  }

  Status take(const KnownFile& file) {
    FaultFiles files(disk);
    return take_changed_file(files, "/n1", kNode, file, kNewIndex, 3);
  }

  // Returns the log index that the file holds when it is opened; 0 if it is refused.
  uint64_t opens_at() {
    FaultFiles files(disk);
    const auto file = DatabaseFile::open(files, "/n1", kNode, 7);
    return file ? (*file)->record().index : 0;
  }
};

TEST(ChangedFile, A9_only_another_change_counter_shows_a_write_by_sqlite) {
  put_image();
  CHECK_FALSE(is_changed());
  Bytes corrupt = file_of(image, kOldIndex);
  corrupt[27] ^= 1;  // one of SQLite's two change counters, which must be equal
  disk.put(kPath, corrupt);
  CHECK_FALSE(is_changed());
  disk.put(kPath, file_of(changed, 99));
  CHECK_TRUE(is_changed());
}

TEST(ChangedFile, A9_stopped_at_any_call_it_is_changed_still_or_the_newest_state) {
  bool seen_changed = false, seen_taken = false, stopped = true;
  for (uint64_t call = 1; stopped; call++) {
    for (const bool is_power : {true, false}) {
      disk.reset(call);
      put_image();
      disk.put(kPath, file_of(changed, 99));
      const KnownFile file = known();
      disk.crash_at(call);
      const bool done = take(file).is_ok();
      stopped = disk.is_off();
      is_power ? disk.power_loss() : disk.kill();
      open_like_stock(disk, kPath);
      if (opens_at() == 0) {
        CHECK_FALSE(done);
        CHECK_TRUE(is_changed());
        seen_changed = true;
        disk.kill();
        const Status taken = take(known());
        if (!taken) FAIL(taken.message().c_str());
        disk.power_loss();
      } else {
        seen_taken = true;
        disk.kill();
      }
      CHECK_EQUAL(kNewIndex, opens_at());
      CHECK_TRUE(disk.content_if_any(kPath) == file_of(changed, kNewIndex));
    }
  }
  CHECK_TRUE(seen_changed && seen_taken);
}
