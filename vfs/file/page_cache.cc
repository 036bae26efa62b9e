#include "vfs/file/page_cache.h"

#include <algorithm>
#include <new>

#include "codec/base/fork.h"
#include "codec/base/system/memory_budget.h"

namespace dqlite::vfs {
namespace {

// SQLite may read this far beyond a page with a corrupt structure (os_unix.c, unixFetch).
constexpr size_t kOverreadBytes = 256;

SharedBytes copy_of(ByteView page) {
  auto copy = std::make_shared<Bytes>();
  copy->reserve(page.size() + kOverreadBytes);
  copy->assign(page.begin(), page.end());
  return copy;
}

}  // namespace

PageCache& PageCache::shared() {
  static constinit base::ProcessLocal<PageCache> instance;
  return instance.get();
}

SharedBytes PageCache::find(uint64_t file, uint32_t page_number, uint64_t hash) {
  const Key key{file, page_number};
  const size_t number = slot_of(key);
  Shard& shard = shards_[number % kShards];
  MutexLock lock(shard.mutex);
  if (shard.slots.empty()) return nullptr;
  const Slot& slot = shard.slots[number / kShards];
  return slot.held == key && slot.hash == hash ? slot.page : nullptr;
}

bool PageCache::read(uint64_t file, uint32_t page_number, uint64_t hash, std::span<uint8_t> out) {
  const SharedBytes page = find(file, page_number, hash);
  if (page == nullptr || page->size() != out.size()) return false;
  std::copy(page->begin(), page->end(), out.begin());
  return true;
}

void PageCache::missed(uint64_t file, uint32_t page_number, uint64_t hash, ByteView page) {
  const Key key{file, page_number};
  const size_t number = slot_of(key);
  Shard& shard = shards_[number % kShards];
  MutexLock lock(shard.mutex);
  try {
    shard.slots.resize(kSlots / kShards);
  } catch (const std::bad_alloc&) {
    return;
  }
  Slot& slot = shard.slots[number / kShards];
  if (slot.missed != key) {
    slot.missed = key;
    return;
  }
  const size_t before = slot.size_bytes();
  if (size_bytes_.fetch_add(page.size()) + page.size() > base::memory_share(kMaxBytes) + before) {
    size_bytes_ -= page.size();
    return;
  }
  try {
    slot.page = copy_of(page);
  } catch (const std::bad_alloc&) {  // the page is read from the file again then
    size_bytes_ -= page.size();
    return;
  }
  size_bytes_ -= before;
  slot.held = key;
  slot.hash = hash;
}

void PageCache::forget(uint64_t file) {
  for (Shard& shard : shards_) {
    MutexLock lock(shard.mutex);
    for (Slot& slot : shard.slots) {
      if (slot.held.file != file) continue;
      size_bytes_ -= slot.size_bytes();
      slot = {};
    }
  }
}

}  // namespace dqlite::vfs
