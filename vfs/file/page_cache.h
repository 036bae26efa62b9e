// A cache of database pages in memory, for all connections of the process: a page that the cache of one
// SQLite connection has no room for is read in place or copied, without a system call and a checksum.
//
// An entry is found by page number and hash. So a page that a checkpoint replaced is never found again, and
// nothing needs to be invalidated. Each page has one slot, which it takes from another page only if it is
// missed twice in a row: a scan of a large file changes nothing. Any thread.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <span>
#include <vector>

#include "codec/base/threads/mutex.h"
#include "codec/bytes.h"

namespace dqlite::vfs {

class PageCache {
 public:
  static constexpr size_t kMaxBytes = 16 << 20;  // of pages

  // The cache of this process.
  static PageCache& shared();

  // Returns null if the page is not there. Its content never changes. `file`: a number that no other file of
  // the process ever has.
  SharedBytes find(uint64_t file, uint32_t page_number, uint64_t hash);
  // Copies what `find` returns. False if that is no page of this size.
  bool read(uint64_t file, uint32_t page_number, uint64_t hash, std::span<uint8_t> out);
  // Called with a page that `read` did not find. `hash` is its codec::page_hash.
  void missed(uint64_t file, uint32_t page_number, uint64_t hash, ByteView page);
  // Drops the pages of a file that is closed.
  void forget(uint64_t file);
  [[nodiscard]] size_t size_bytes() const { return size_bytes_; }

 private:
  static constexpr size_t kSlots = kMaxBytes / 4096;
  static constexpr size_t kShards = 64;

  struct Key {
    uint64_t file = 0;
    uint32_t page_number = 0;
    bool operator==(const Key&) const = default;
  };
  struct Slot {
    Key held;
    uint64_t hash = 0;
    SharedBytes page;
    Key missed;  // the last one

    [[nodiscard]] size_t size_bytes() const { return page == nullptr ? 0 : page->size(); }
  };
  // Every kShards-th slot. They are made at the first miss, since a short process reads few pages.
  struct alignas(64) Shard {
    Mutex mutex;
    std::vector<Slot> slots DQLITE_GUARDED_BY(mutex);
  };

  // Neighbours in a file have different slots.
  static size_t slot_of(const Key& key) { return (key.file * 1021 + key.page_number) % kSlots; }

  std::array<Shard, kShards> shards_;
  std::atomic<size_t> size_bytes_{0};
};

}  // namespace dqlite::vfs
