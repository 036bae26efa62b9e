// Appends with direct I/O, where the file system supports it, and reads back through the page cache.
#include <random>

#include "tests/raft/log/check.h"

using namespace dqlite;
using namespace dqlite::raft;
using namespace dqlite::raft::test;

TEST_GROUP(DirectWriter) {
  TemporaryDirectory directory;
  Disk& disk = posix_disk();
  std::unique_ptr<File> file;
  Bytes expected;
  uint64_t end = 0;
  std::mt19937_64 random{7};

  void setup() override {
    Result<std::unique_ptr<File>> created = disk.open(directory.path() + "/spare", true);
    OK(created.status());
    file = std::move(*created);
    expected.assign(600 << 10, 0);
    OK(file->write(0, expected));
    OK(file->sync());
    // A prepared segment gets its name in the same way.
    OK(disk.rename(directory.path() + "/spare", directory.path() + "/live"));
  }
  Bytes some(size_t size) {
    Bytes bytes(size);
    for (uint8_t& byte : bytes) byte = static_cast<uint8_t>(random() | 1);
    return bytes;
  }
  void append(size_t size) {
    const Bytes bytes = some(size);
    OK(file->append_synced(end, bytes));
    expected.resize(std::max(expected.size(), end + size));
    std::copy(bytes.begin(), bytes.end(), expected.begin() + static_cast<ptrdiff_t>(end));
    end += size;
  }
  void check_content() {
    Bytes found(expected.size() + 1);
    LONGS_EQUAL(expected.size(), *file->read(0, found));
    found.pop_back();
    CHECK_TRUE(found == expected);
  }
};

TEST(DirectWriter, appends_of_every_size_stand_one_behind_the_other) {
  for (size_t size : {1, 4095, 4096, 4096, 8191, 1, 8193, 100, 3900, 200000, 7, 131072, 131073 - 4096, 9}) {
    append(size);
    check_content();
  }
}

TEST(DirectWriter, what_was_written_the_long_way_in_between_stays) {
  for (int i = 0; i < 40; i++) {
    append(1 + random() % 6000);
    const Bytes bytes = some(1 + random() % 6000);
    OK(file->write(end, bytes));
    std::copy(bytes.begin(), bytes.end(), expected.begin() + static_cast<ptrdiff_t>(end));
    end += bytes.size();
    if (i % 2 == 0) OK(file->sync());
  }
  check_content();
}

TEST(DirectWriter, a_file_grows_as_by_a_write) {
  end = expected.size() - 100;
  append(50);
  append(500);
  append(5000);
  check_content();
  LONGS_EQUAL(end, *file->size());
}
