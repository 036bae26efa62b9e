#include "codec/base/system/large_blocks.h"

#include <malloc.h>
#include <sys/mman.h>

#include <array>
#include <atomic>
#include <bit>
#include <cstdint>

#include "codec/base/system/memory_budget.h"

namespace dqlite::base {

namespace {

// The address of a block, with the binary logarithm of its size in the low bits, which are zeros in an
// address; 0: no block.
using BlockWord = uintptr_t;

constexpr uintptr_t kAddressUnit = 4096;

// The blocks in use. A hash table: each block is within kProbedSlots of the first slot for its address.
constexpr int kUsedSlotsBits = 10;
constexpr size_t kProbedSlots = 16;
std::array<std::atomic<BlockWord>, (size_t{1} << kUsedSlotsBits) + kProbedSlots> used_blocks;

std::array<std::atomic<BlockWord>, 64> kept_blocks;
std::atomic<size_t> kept_bytes;

uintptr_t address_of(BlockWord block) {
  return block / kAddressUnit * kAddressUnit;
}

size_t size_of(BlockWord block) {
  return size_t{1} << (block % kAddressUnit);
}

void* pointer_to(BlockWord block) {
  // NOLINTNEXTLINE(performance-no-int-to-ptr): one word holds address and size
  return reinterpret_cast<void*>(address_of(block));
}

void unmap(BlockWord block) {
  munmap(pointer_to(block), size_of(block));
}

std::atomic<BlockWord>* first_slot(uintptr_t address) {
  // Multiplication by 2^64 over the golden ratio puts neighbours far apart.
  const uint64_t spread = address / kAddressUnit * 0x9E3779B97F4A7C15U;
  return &used_blocks[spread >> (64 - kUsedSlotsBits)];
}

// Returns 0 if no block of that size is kept.
BlockWord take_kept(unsigned size_bits) {
  if (kept_bytes == 0) return 0;
  for (std::atomic<BlockWord>& slot : kept_blocks) {
    BlockWord block = slot;
    if (block == 0 || block % kAddressUnit != size_bits) continue;
    if (!slot.compare_exchange_strong(block, 0)) continue;
    kept_bytes -= size_of(block);
    return block;
  }
  return 0;
}

bool keep(BlockWord block) {
  if (kept_bytes.fetch_add(size_of(block)) + size_of(block) <= memory_share(kMostKeptBytes)) {
    for (std::atomic<BlockWord>& slot : kept_blocks) {
      BlockWord none = 0;
      if (slot == 0 && slot.compare_exchange_strong(none, block)) return true;
    }
  }
  kept_bytes -= size_of(block);
  return false;
}

// Returns 0 if the system has no memory.
BlockWord map(unsigned size_bits) {
  void* mapped =
      mmap(nullptr, size_t{1} << size_bits, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  return mapped == MAP_FAILED ? 0 : reinterpret_cast<uintptr_t>(mapped) + size_bits;
}

}  // namespace

void* allocate_large_block(size_t size) {
  if (size < kSmallestLargeBlock || size > kLargestLargeBlock) return nullptr;
  const auto size_bits = static_cast<unsigned>(std::bit_width(size - 1));
  BlockWord block = take_kept(size_bits);
  if (block == 0) block = map(size_bits);
  if (block == 0) return nullptr;
  std::atomic<BlockWord>* slot = first_slot(address_of(block));
  for (size_t i = 0; i < kProbedSlots; i++) {
    BlockWord none = 0;
    if (slot[i].compare_exchange_strong(none, block)) return pointer_to(block);
  }
  unmap(block);
  return nullptr;
}

bool free_large_block(void* block) {
  const auto address = reinterpret_cast<uintptr_t>(block);
  if (address == 0 || address % kAddressUnit != 0) return false;
  std::atomic<BlockWord>* slot = first_slot(address);
  for (size_t i = 0; i < kProbedSlots; i++) {
    const BlockWord found = slot[i];
    if (address_of(found) != address) continue;
    slot[i] = 0;
    if (!keep(found)) unmap(found);
    return true;
  }
  return false;
}

size_t kept_block_bytes() {
  return kept_bytes;
}

bool give_back_kept_blocks() {
  bool were_some = false;
  for (std::atomic<BlockWord>& slot : kept_blocks) {
    const BlockWord block = slot.exchange(0);
    if (block == 0) continue;
    kept_bytes -= size_of(block);
    unmap(block);
    were_some = true;
  }
  return were_some;
}

void trim_heap() {
#ifdef __GLIBC__
  ::malloc_trim(0);
#endif
}

}  // namespace dqlite::base
