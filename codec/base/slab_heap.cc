#include "codec/base/slab_heap.h"

#include <sys/mman.h>

#include <bit>
#include <new>

namespace dqlite::base {
namespace {

// The classes are 16, 32, ... 128 bytes, and then four for each doubling: 160, 192, 224, 256, 320, ...
constexpr size_t kFineStep = 16;
constexpr size_t kFineClasses = 8;

constexpr size_t size_class_of(size_t size) {
  if (size <= kFineClasses * kFineStep) return size == 0 ? 0 : (size - 1) / kFineStep;
  const size_t step_bits = std::bit_width(size - 1) - 3;
  return kFineClasses + 4 * (step_bits - 5) + ((size - 1) >> step_bits) - 4;
}

constexpr size_t block_bytes_of(size_t size_class) {
  if (size_class < kFineClasses) return (size_class + 1) * kFineStep;
  const size_t coarse = size_class - kFineClasses;
  return (coarse % 4 + 5) << (coarse / 4 + 5);
}

uint8_t* map_zeros(size_t size) {
  void* mapped = ::mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
  return mapped == MAP_FAILED ? nullptr : static_cast<uint8_t*>(mapped);
}

size_t offset_in_slab(const void* block) {
  return reinterpret_cast<uintptr_t>(block) % SlabHeap::kSlabBytes;
}

}  // namespace

// Lies at the beginning of its slab, whose address is a multiple of its size. Blocks are cut from the end.
struct SlabHeap::Slab {
  size_t size_class = 0;
  size_t uncut_bytes = kSlabBytes;
  size_t used_blocks = 0;
  void* freed = nullptr;  // a list through the first bytes of the blocks
  Slab* previous = nullptr;
  Slab* next = nullptr;

  [[nodiscard]] bool has_room() const {
    return freed != nullptr || uncut_bytes >= sizeof(Slab) + block_bytes_of(size_class);
  }
};

void* SlabHeap::allocate(size_t size) {
  static_assert(size_class_of(kLargestBlock) == kClasses - 1);
  if (size > kLargestBlock) return nullptr;
  const size_t size_class = size_class_of(size);
  const std::lock_guard lock(mutex_);
  Slab* slab = with_room_[size_class] != nullptr ? with_room_[size_class] : map_slab(size_class);
  if (slab == nullptr) return nullptr;
  void* block = slab->freed;
  if (block != nullptr) {
    slab->freed = *static_cast<void**>(block);
  } else {
    slab->uncut_bytes -= block_bytes_of(size_class);
    block = reinterpret_cast<uint8_t*>(slab) + slab->uncut_bytes;
  }
  slab->used_blocks++;
  if (!slab->has_room()) unlink(slab);
  return block;
}

// The last slab with room is kept, or a block that comes and goes would cost system calls each time.
void SlabHeap::free(void* block) {
  auto* slab = reinterpret_cast<Slab*>(static_cast<uint8_t*>(block) - offset_in_slab(block));
  const std::lock_guard lock(mutex_);
  if (!slab->has_room()) link(slab);
  *static_cast<void**>(block) = slab->freed;
  slab->freed = block;
  if (--slab->used_blocks == 0 && (slab->previous != nullptr || slab->next != nullptr)) unmap_slab(slab);
}

size_t SlabHeap::usable_size(const void* block) {
  const auto* slab =
      reinterpret_cast<const Slab*>(static_cast<const uint8_t*>(block) - offset_in_slab(block));
  return block_bytes_of(slab->size_class);
}

size_t SlabHeap::slab_count() {
  const std::lock_guard lock(mutex_);
  return slab_count_;
}

bool SlabHeap::owns(const void* block) const {
  const auto address = reinterpret_cast<uintptr_t>(block);
  const size_t region = address >> kRegionBits;
  const std::atomic<uint8_t>* bits = region < kRegions ? regions_[region].load() : nullptr;
  const size_t index = address % (size_t{1} << kRegionBits) / kSlabBytes;
  return bits != nullptr && (bits[index / 8].load() >> (index % 8) & 1) != 0;
}

// Returns false if there is no memory for the region's bits.
bool SlabHeap::mark(uintptr_t address, bool is_owned) {
  constexpr size_t kRegionBytes = size_t{1} << kRegionBits;
  const size_t region = address >> kRegionBits;
  if (region >= kRegions) return false;
  if (regions_[region] == nullptr)
    regions_[region] = reinterpret_cast<std::atomic<uint8_t>*>(map_zeros(kRegionBytes / kSlabBytes / 8));
  if (regions_[region] == nullptr) return false;
  const size_t index = address % kRegionBytes / kSlabBytes;
  std::atomic<uint8_t>& bits = regions_[region].load()[index / 8];
  const unsigned bit = 1U << (index % 8);
  bits = static_cast<uint8_t>(is_owned ? bits | bit : bits & ~bit);
  return true;
}

SlabHeap::Slab* SlabHeap::map_slab(size_t size_class) {
  uint8_t* mapped = map_zeros(2 * kSlabBytes);
  if (mapped == nullptr) return nullptr;
  const size_t before = kSlabBytes - offset_in_slab(mapped);
  uint8_t* begin = mapped + before;
  ::munmap(mapped, before);
  if (before < kSlabBytes) ::munmap(begin + kSlabBytes, kSlabBytes - before);
  if (!mark(reinterpret_cast<uintptr_t>(begin), true)) {
    ::munmap(begin, kSlabBytes);
    return nullptr;
  }
  Slab* slab = new (begin) Slab{.size_class = size_class};
  link(slab);
  slab_count_++;
  return slab;
}

// The mark goes first, because malloc may get the same addresses.
void SlabHeap::unmap_slab(Slab* slab) {
  unlink(slab);
  mark(reinterpret_cast<uintptr_t>(slab), false);
  ::munmap(slab, kSlabBytes);
  slab_count_--;
}

void SlabHeap::link(Slab* slab) {
  Slab*& first = with_room_[slab->size_class];
  slab->previous = nullptr;
  slab->next = first;
  if (first != nullptr) first->previous = slab;
  first = slab;
}

void SlabHeap::unlink(Slab* slab) {
  (slab->previous != nullptr ? slab->previous->next : with_room_[slab->size_class]) = slab->next;
  if (slab->next != nullptr) slab->next->previous = slab->previous;
}

}  // namespace dqlite::base
