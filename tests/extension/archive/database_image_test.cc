// The checksums with which a restore verifies the pages that it applies and the file that it writes.
#include "extension/archive/database_image.h"

#include "codec/checksum.h"
#include "tests/extension/fixture.h"

namespace dqlite::extension::archive {

TEST_GROUP(ArchiveImage) {
  static constexpr uint32_t kPageBytes = 512;
  TemporaryDirectory directory;
  const OpenImage open = [this](const std::string& name) {
    return vfs::posix_files().open(directory.path() + "/" + name, true);
  };
  ImageCache cache{open, 1 << 20};
  DatabaseImage image{cache, "app.db", kPageBytes, 1};
  const Bytes page = Bytes(kPageBytes, 7);

  void setup() override {
    CHECK_SUCCEEDS(image.append(page));
  }
};

TEST(ArchiveImage, a_transaction_with_a_wrong_checksum_is_corrupt) {
  codec::DatabaseChange change{.page_count = 2,
                               .checksum_before = image.checksum(),
                               .checksum_after = image.checksum() ^ codec::page_hash(2, page),
                               .pages = {{.page_number = 2, .bytes = page}}};
  CHECK_SUCCEEDS(image.apply_pages(change, {}));
  CHECK_SUCCEEDS(image.commit(change, 2, {}));

  const Bytes other_page(kPageBytes, 8);
  change.checksum_before = change.checksum_after;
  change.pages[0].bytes = other_page;
  CHECK_SUCCEEDS(image.apply_pages(change, {}));
  CHECK(image.commit(change, 3, {}).code() == Code::kCorrupt);
}

TEST(ArchiveImage, a_file_that_the_disk_has_changed_is_an_error) {
  CHECK_SUCCEEDS(image.append(page));
  CHECK_SUCCEEDS((*open("app.db"))->write(2 * kPageBytes - 1, Bytes{8}));

  CHECK_HAS("does not read back", image.finish({}).message());
}

}  // namespace dqlite::extension::archive
