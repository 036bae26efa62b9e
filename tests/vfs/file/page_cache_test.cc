// Pages that are read again come from memory, and are those that the file holds now.

#include "vfs/file/page_cache.h"

#include <memory>

#include "tests/vfs/fixture.h"

using namespace dqlite;
using namespace dqlite::vfs;

TEST_GROUP(PageCache) {
  std::unique_ptr<PageCache> cache = std::make_unique<PageCache>();

  static Bytes page_of(uint8_t filling, size_t size = 4096) {
    return Bytes(size, filling);
  }
  bool holds(uint64_t file, uint32_t number, uint64_t hash, const Bytes& page) {
    Bytes found(page.size());
    return cache->read(file, number, hash, found) && found == page;
  }
  void miss_twice(uint64_t file, uint32_t number, uint64_t hash, const Bytes& page) {
    cache->missed(file, number, hash, page);
    cache->missed(file, number, hash, page);
  }
};

TEST(PageCache, a_page_is_there_from_its_second_miss_on) {
  CHECK_FALSE(holds(1, 7, 70, page_of(1)));
  cache->missed(1, 7, 70, page_of(1));
  CHECK_FALSE(holds(1, 7, 70, page_of(1)));
  cache->missed(1, 7, 70, page_of(1));
  CHECK_TRUE(holds(1, 7, 70, page_of(1)));
  CHECK_FALSE(holds(2, 7, 70, page_of(1)));
  CHECK_FALSE(holds(1, 8, 70, page_of(1)));
}

TEST(PageCache, what_a_checkpoint_replaced_is_not_found) {
  miss_twice(1, 7, 70, page_of(1));
  CHECK_FALSE(holds(1, 7, 71, page_of(2)));
  cache->missed(1, 7, 71, page_of(2));
  CHECK_TRUE(holds(1, 7, 71, page_of(2)));
  CHECK_FALSE(holds(1, 7, 70, page_of(1)));
}

TEST(PageCache, who_reads_a_large_file_once_changes_nothing) {
  miss_twice(1, 7, 70, page_of(1));
  for (uint32_t number = 1; number < 100'000; number++) {
    if (number != 7) cache->missed(1, number, number, page_of(2));
  }
  CHECK_TRUE(holds(1, 7, 70, page_of(1)));
  CHECK_EQUAL(4096U, cache->size_bytes());
}

TEST(PageCache, it_stays_within_its_limit_whatever_the_size_of_pages) {
  const Bytes large = page_of(1, 65536);
  for (uint32_t number = 1; number < 1000; number++) miss_twice(1, number, number, large);
  CHECK_EQUAL(PageCache::kMaxBytes, cache->size_bytes());
  // A page may take the place of another one that is as large or larger.
  const auto next_there = static_cast<uint32_t>(PageCache::kMaxBytes / 4096 + 1);
  miss_twice(1, next_there, 5, large);
  CHECK_TRUE(holds(1, next_there, 5, large));
  miss_twice(1, 1, 1, page_of(3, 512));
  CHECK_TRUE(holds(1, 1, 1, page_of(3, 512)));
  CHECK_EQUAL(PageCache::kMaxBytes - 65536 + 512, cache->size_bytes());
}

TEST(PageCache, a_closed_file_gives_its_memory_back) {
  miss_twice(1, 7, 70, page_of(1));
  miss_twice(2, 7, 70, page_of(2));
  cache->forget(1);
  CHECK_FALSE(holds(1, 7, 70, page_of(1)));
  CHECK_TRUE(holds(2, 7, 70, page_of(2)));
  CHECK_EQUAL(4096U, cache->size_bytes());
}

// SQLite reads a fetched page in place, and reads beyond its end if its cell pointers are corrupt.
TEST(PageCache, a_page_has_256_addressable_bytes_behind_it) {
  for (const uint32_t size : {512U, 4096U, 65536U}) {
    miss_twice(1, size, 70, page_of(1, size));
    CHECK(cache->find(1, size, 70)->capacity() >= size + 256);
  }
}
