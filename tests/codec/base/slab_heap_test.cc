#include "codec/base/slab_heap.h"

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <memory>
#include <thread>
#include <vector>

// CppUTest comes last, since it redefines `new`.
#include <CppUTest/TestHarness.h>

using dqlite::base::SlabHeap;

TEST_GROUP(SlabHeap) {
  std::unique_ptr<SlabHeap> heap = std::make_unique<SlabHeap>();
};

TEST(SlabHeap, every_size_gets_an_aligned_block_that_wastes_a_quarter_at_most) {
  for (size_t size = 0; size <= SlabHeap::kLargestBlock; size++) {
    void* block = heap->allocate(size);
    const size_t usable = SlabHeap::usable_size(block);
    const size_t alignment = (size & (size - 1)) == 0 ? std::max<size_t>(size, 16) : 16;
    CHECK(heap->owns(block) && usable >= size && usable <= size + std::max<size_t>(16, size / 4));
    CHECK(reinterpret_cast<uintptr_t>(block) % alignment == 0);
    heap->free(block);
  }
  POINTERS_EQUAL(nullptr, heap->allocate(SlabHeap::kLargestBlock + 1));
}

TEST(SlabHeap, owns_no_other_memory) {
  void* block = heap->allocate(1);
  CHECK_FALSE(heap->owns(nullptr));
  CHECK_FALSE(heap->owns(&block));
  CHECK_FALSE(heap->owns(heap.get()));
  heap->free(block);
}

TEST(SlabHeap, empty_slabs_go_back_to_the_system_except_one) {
  std::vector<void*> blocks(1000);
  for (void*& block : blocks) block = heap->allocate(4096);
  LONGS_EQUAL(16, heap->slab_count());
  for (void* block : blocks) heap->free(block);
  LONGS_EQUAL(1, heap->slab_count());
  CHECK(std::ranges::count_if(blocks, [&](void* block) { return heap->owns(block); }) < 64);
}

TEST(SlabHeap, blocks_of_several_threads_never_overlap) {
  std::atomic<int> damaged{0};
  const auto work = [&](uint8_t mark) {
    std::vector<uint8_t*> held(200);
    for (size_t i = 0; i < 5000 + held.size(); i++) {
      uint8_t*& block = held[i * 7 % held.size()];
      if (block != nullptr) {
        damaged += block[0] != mark || block[SlabHeap::usable_size(block) - 1] != mark ? 1 : 0;
        heap->free(block);
      }
      block = i < 5000 ? static_cast<uint8_t*>(heap->allocate(i * i % 9000)) : nullptr;
      if (block != nullptr) std::memset(block, mark, SlabHeap::usable_size(block));
    }
  };
  std::thread other(work, 1);
  work(2);
  other.join();
  LONGS_EQUAL(0, damaged.load());
}
