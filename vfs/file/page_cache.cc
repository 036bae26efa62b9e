#include "vfs/file/page_cache.h"

#include <algorithm>
#include <new>

#include "codec/base/fork.h"

namespace dqlite::vfs {

PageCache& PageCache::shared() {
  static constinit base::ProcessLocal<PageCache> instance;
  return instance.get();
}

bool PageCache::read(uint64_t file, uint32_t page_number, uint64_t hash, std::span<uint8_t> out) {
  const Key key{file, page_number};
  const size_t number = place_of(key);
  Shard& shard = shards_[number % kShards];
  std::lock_guard lock(shard.mutex);
  if (shard.places.empty()) return false;
  const Place& place = shard.places[number / kShards];
  if (place.held != key || place.hash != hash || place.page.size() != out.size()) return false;
  std::copy(place.page.begin(), place.page.end(), out.begin());
  return true;
}

void PageCache::missed(uint64_t file, uint32_t page_number, uint64_t hash, ByteView page) {
  const Key key{file, page_number};
  const size_t number = place_of(key);
  Shard& shard = shards_[number % kShards];
  std::lock_guard lock(shard.mutex);
  try {
    shard.places.resize(kPlaces / kShards);
  } catch (const std::bad_alloc&) {
    return;
  }
  Place& place = shard.places[number / kShards];
  if (place.missed != key) {
    place.missed = key;
    return;
  }
  if (place.page.size() != page.size()) {
    const size_t before = place.page.size();
    if (size_bytes_.fetch_add(page.size()) + page.size() > kMaxBytes + before) {
      size_bytes_ -= page.size();
      return;
    }
    size_bytes_ -= before;
    place.held = {};
    try {
      place.page = std::vector<uint8_t>(page.size());
    } catch (const std::bad_alloc&) {  // the page is read from the file again then
      size_bytes_ -= page.size() - place.page.size();
      return;
    }
  }
  std::copy(page.begin(), page.end(), place.page.begin());
  place.held = key;
  place.hash = hash;
}

void PageCache::forget(uint64_t file) {
  for (Shard& shard : shards_) {
    std::lock_guard lock(shard.mutex);
    for (Place& place : shard.places) {
      if (place.held.file != file) continue;
      size_bytes_ -= place.page.size();
      place = {};
    }
  }
}

}  // namespace dqlite::vfs
