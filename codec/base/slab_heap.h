// A heap for small blocks that takes little address space, however many threads use it.
//
// Blocks of one size class share a slab, which comes from the operating system and goes back when it is empty.
// One mutex serves all threads, so this is slower than malloc: see extension/small_footprint.cc for when it is
// used. Any thread. The object needs no constructor or destructor at run time, so it can be a static that is
// used until the process is gone.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <mutex>

namespace dqlite::base {

class SlabHeap {
 public:
  static constexpr size_t kLargestBlock = 64 << 10;
  static constexpr size_t kSlabBytes = 256 << 10;

  // Returns null if `size` exceeds kLargestBlock or the system has no memory. A block is aligned to 16 bytes,
  // and to `size` if that is a power of two.
  void* allocate(size_t size);
  // Takes no lock. `block` may be any pointer.
  [[nodiscard]] bool owns(const void* block) const;
  // These two take a block that this heap owns.
  void free(void* block);
  [[nodiscard]] static size_t usable_size(const void* block);

  [[nodiscard]] size_t slab_count();
  // Held over fork(), so that the child finds the heap intact.
  [[nodiscard]] std::mutex& mutex() { return mutex_; }

 private:
  struct Slab;
  static constexpr size_t kClasses = 44;
  // A region is 16 GB of addresses. Together they cover the 48 bits that mmap() uses by default.
  static constexpr int kRegionBits = 34;
  static constexpr size_t kRegions = size_t{1} << (48 - kRegionBits);

  Slab* map_slab(size_t size_class);
  void unmap_slab(Slab* slab);
  bool mark(uintptr_t address, bool is_owned);
  void link(Slab* slab);
  void unlink(Slab* slab);

  // For each region in use, a bit for each of its slabs. Written under the mutex.
  std::array<std::atomic<std::atomic<uint8_t>*>, kRegions> regions_{};
  std::mutex mutex_;                         // guards what follows, and the slabs
  std::array<Slab*, kClasses> with_room_{};  // the lists of slabs that have a free block
  size_t slab_count_ = 0;
};

}  // namespace dqlite::base
