// A member opens a database whose file was changed while it was down, and is stopped at any call on the way.
#include <algorithm>
#include <array>

#include "tests/lib/fault_file_system.h"
#include "tests/vfs/database_image.h"

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(DatabaseFileMoveAside) {
  FaultDisk disk;
  const Image image = random_image(6, 1);
  const Bytes foreign_wal = Bytes(5000, 'w');

  void put_changed(const Bytes& content) {
    {
      FaultFiles files(disk);
      disk.put(kPath, file_of(image, 1));
      auto file = DatabaseFile::open_unrecorded(files, "/n1", kNode, "app.db", false);
      CHECK_TRUE((*file)->establish(record_of(image, kOldIndex)).is_ok());
    }
    disk.put(kPath, content);
    disk.put(std::string(kPath) + "-wal", foreign_wal);
    disk.sync_all();
    disk.kill();
  }

  // Opens the database and, if it is lost, gives it the pages of `state` as another member would.
  Status open_and_fetch(const Image& state, uint64_t index, bool& was_lost) {
    FaultFiles files(disk);
    const auto opened = DatabaseFile::inspect(files, "/n1", kNode, {7, "app.db"});
    if (!opened) return opened.status();
    DatabaseFile& file = **opened;
    if (is_unusable(file.state())) DQLITE_TRY(file.move_aside());
    was_lost = file.state() == FileState::kAwaitingCopy;
    const std::vector<PageImage> pages = changed_pages({}, state);
    // An interrupted repair leaves pages that do not match their sums, and are repaired like any others.
    if (!was_lost) return file.record().index == index ? file.repair(pages) : Status(Code::kCorrupt, "old");
    if (Status begun = file.begin_replacing(); !begun) return begun;
    return index == file.record().index ? file.repair(pages)
                                        : file.checkpoint(record_of(state, index), pages, soon()).status();
  }

  bool is_kept(const Bytes& content, const std::string& suffix) {
    return std::ranges::any_of(std::array{"1", "2"}, [&](const char* number) {
      return disk.content_if_any(std::string(kPath) + ".changed-" + number + suffix) == content;
    });
  }

  void check_stopped_at_any_call(const Bytes& changed, const Image& state, uint64_t index, bool is_lost) {
    bool stopped = true;
    for (uint64_t call = 1; stopped; call++) {
      for (const bool is_power : {true, false}) {
        disk.reset(call);
        put_changed(changed);
        disk.crash_at(call);
        bool was_lost = false;
        const Status first = open_and_fetch(state, index, was_lost);
        stopped = disk.is_off();
        if (!stopped) CHECK_TRUE(first.is_ok() && was_lost == is_lost);
        is_power ? disk.power_loss() : disk.kill();
        const Status second = open_and_fetch(state, index, was_lost);
        if (!second) FAIL((std::to_string(call) + ": " + second.message()).c_str());
        CHECK_TRUE(is_lost || !was_lost);
        CHECK_TRUE(disk.content_if_any(kPath) == file_of(state, index));
        CHECK_FALSE(disk.content_if_any(std::string(kPath) + "-wal").has_value());
        CHECK_TRUE(is_kept(changed, "") && is_kept(foreign_wal, "-wal"));
      }
    }
  }
};

TEST(DatabaseFileMoveAside, A9_a_changed_file_is_kept_and_a_newer_state_takes_its_place) {
  check_stopped_at_any_call(file_of(random_image(8, 2), 99), random_image(7, 3), kNewIndex, true);
}

TEST(DatabaseFileMoveAside, A9_a_changed_file_is_kept_and_the_same_state_takes_its_place) {
  check_stopped_at_any_call(file_of(random_image(8, 2), 99), image, kOldIndex, true);
}

TEST(DatabaseFileMoveAside, A9_a_file_with_only_another_header_needs_no_other_member) {
  Bytes in_wal_mode = file_of(image, 99);
  in_wal_mode[18] = in_wal_mode[19] = 2;
  check_stopped_at_any_call(in_wal_mode, image, kOldIndex, false);
}

TEST(DatabaseFileMoveAside, the_file_of_another_database_does_not_take_its_place) {
  put_changed(file_of(random_image(8, 2), 99));
  FaultFiles files(disk);
  const auto file = DatabaseFile::inspect(files, "/n1", kNode, {7, "app.db"});
  CHECK_TRUE((*file)->move_aside().is_ok());
  const Bytes before = disk.content(kPath);

  const std::string arrived = std::string(kNode) + "/arrived";
  disk.put(arrived, file_of(image, kOldIndex));
  std::vector<uint64_t> hashes;
  for (const PageImage& page : changed_pages({}, image))
    hashes.push_back(codec::page_hash(page.number, image.pages.at(page.number - 1)));

  CheckpointRecord other = record_of(image, kOldIndex);
  other.database++;
  STRCMP_CONTAINS("internal check failed",
                  (*file)->take(other, arrived, hashes, soon(), [] {}).message().c_str());
  CHECK_TRUE(disk.content(kPath) == before);

  STRCMP_EQUAL("",
               (*file)->take(record_of(image, kOldIndex), arrived, hashes, soon(), [] {}).message().c_str());
  CHECK_TRUE(disk.content(kPath) == file_of(image, kOldIndex));
}
