// The content of a database, for tests of files: canonical pages, the checkpoint record for them, and the
// file that a checkpoint makes of them.
#pragma once

#include <cstring>
#include <memory>
#include <random>
#include <string>
#include <vector>

#include "codec/big_endian.h"
#include "codec/checksum.h"
#include "codec/page.h"
#include "vfs/file/database_file.h"

namespace dqlite::vfs {

// The paths of a node and its database, and the log indexes of three checkpoints.
constexpr char kPath[] = "/n1/app.db";
constexpr char kNode[] = "/n1/dqlite-node";
constexpr uint64_t kOldIndex = 10, kNewIndex = 20, kLaterIndex = 30;

struct Image {
  uint32_t page_size = 512;
  std::vector<Bytes> pages;  // canonical pages (vfs/README.md, "Terms")
};

// Returns random content for a page; page 1 begins with a database header.
inline Bytes random_page(uint32_t number, uint32_t page_size, std::mt19937_64& random) {
  Bytes page(page_size);
  for (uint32_t at = 0; at < page_size; at += sizeof(uint64_t)) {
    const uint64_t word = random();
    std::memcpy(page.data() + at, &word, sizeof word);
  }

  if (number == 1) {
    std::memcpy(page.data(), "SQLite format 3", 16);
    page[16] = static_cast<uint8_t>(page_size == 65536 ? 0 : page_size >> 8);
    page[17] = page_size == 65536 ? 1 : 0;
    codec::put_big_endian(&page[20], 0x00402020);  // no reserved bytes, and the payload fractions
    codec::put_big_endian(&page[28], 1);           // a number of pages that no file is shorter than
    codec::make_canonical_page1(page);
  }
  return page;
}

inline Image random_image(uint32_t page_count, uint64_t seed, uint32_t page_size = 512) {
  std::mt19937_64 random(seed);
  Image image{page_size, {}};
  for (uint32_t number = 1; number <= page_count; number++) {
    image.pages.push_back(random_page(number, page_size, random));
  }
  return image;
}

inline CheckpointRecord record_of(const Image& image, uint64_t index, uint64_t database = 7) {
  CheckpointRecord record;
  record.database = database;
  record.name = "app.db";
  record.page_size = image.page_size;
  record.page_count = static_cast<uint32_t>(image.pages.size());
  record.index = index;
  record.term = 3;
  for (uint32_t i = 0; i < record.page_count; i++) record.checksum ^= codec::page_hash(i + 1, image.pages[i]);
  return record;
}

// Returns the file that a checkpoint of `image` at `index` leaves, byte for byte.
inline Bytes file_of(const Image& image, uint64_t index) {
  Bytes bytes;
  for (const Bytes& page : image.pages) bytes.insert(bytes.end(), page.begin(), page.end());
  if (!bytes.empty()) codec::stamp_page1(bytes, codec::stamp_of(index));
  return bytes;
}

inline PageImage shared_page(uint32_t number, const Bytes& bytes) {
  return {number, std::make_shared<const Bytes>(bytes)};
}

// Returns the pages of `next` that differ from those of `base`.
inline std::vector<PageImage> changed_pages(const Image& base, const Image& next) {
  std::vector<PageImage> pages;
  for (uint32_t i = 0; i < next.pages.size(); i++) {
    if (i >= base.pages.size() || base.pages[i] != next.pages[i])
      pages.push_back(shared_page(i + 1, next.pages[i]));
  }
  return pages;
}

inline std::chrono::steady_clock::time_point soon() {
  return std::chrono::steady_clock::now() + std::chrono::milliseconds(50);
}

}  // namespace dqlite::vfs
