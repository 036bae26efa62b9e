#include "vfs/pages/wal_index.h"

#include <algorithm>
#include <cstring>

namespace dqlite::vfs {
namespace {

// walformat.html 2.2: a region holds 4096 page numbers and then 8192 hash slots. In the first region the two
// headers and WalCkptInfo take the place of the first 34 page numbers.
constexpr uint32_t kFramesPerRegion = 4096;
constexpr uint32_t kIndexHeaderBytes = 136;
constexpr uint32_t kFramesInFirst = kFramesPerRegion - kIndexHeaderBytes / 4;
constexpr uint32_t kSlots = 8192;
constexpr uint32_t kSlotOffset = 16384;
constexpr uint32_t kHashFactor = 383;

// WalCkptInfo follows the two headers: nBackfill, then five read marks, eight lock bytes, nBackfillAttempted.
constexpr uint32_t kBackfillOffset = 96;
constexpr uint32_t kReadMarkOffset = 100;
constexpr uint32_t kReadMarks = 5;
constexpr uint32_t kReadMarkUnused = 0xffffffff;

uint32_t region_of(uint32_t frame) {
  return (frame + kFramesPerRegion - kFramesInFirst - 1) / kFramesPerRegion;
}

struct Location {
  uint32_t region = 0;
  uint32_t position = 0;  // in the region, from 1
  uint32_t offset = 0;    // of the page number, in bytes
};

Location location_of(uint32_t frame) {
  const uint32_t region = region_of(frame);
  const uint32_t before = region == 0 ? 0 : kFramesInFirst + (region - 1) * kFramesPerRegion;
  const uint32_t position = frame - before;
  return {region, position, (region == 0 ? kIndexHeaderBytes : 0) + 4 * (position - 1)};
}

void checksum_of(const WalIndexHeader& header, uint32_t out[2]) {
  uint32_t words[10];
  std::memcpy(words, &header, sizeof(words));
  uint32_t s1 = 0;
  uint32_t s2 = 0;
  for (int i = 0; i < 10; i += 2) {
    s1 += words[i] + s2;
    s2 += words[i + 1] + s1;
  }
  out[0] = s1;
  out[1] = s2;
}

void reset_checkpoint_info(uint8_t* first) {
  std::memset(first + kBackfillOffset, 0, kIndexHeaderBytes - kBackfillOffset);
  for (uint32_t mark = 1; mark < kReadMarks; mark++) {
    std::memcpy(first + kReadMarkOffset + 4 * mark, &kReadMarkUnused, 4);
  }
}

}  // namespace

void* WalIndex::region(size_t number) {
  while (regions_.size() <= number) {
    regions_.push_back(std::make_unique<uint8_t[]>(kRegionBytes));
    if (regions_.size() == 1) reset_checkpoint_info(regions_[0].get());
  }
  return regions_[number].get();
}

void WalIndex::clear() {
  for (auto& memory : regions_) std::memset(memory.get(), 0, kRegionBytes);
  if (!regions_.empty()) reset_checkpoint_info(regions_[0].get());
}

void WalIndex::append(uint32_t number, uint32_t page_number) {
  const Location location = location_of(number);
  auto* memory = static_cast<uint8_t*>(region(location.region));
  std::memcpy(memory + location.offset, &page_number, 4);
  auto* hashes = reinterpret_cast<uint16_t*>(memory + kSlotOffset);
  uint32_t slot = (page_number * kHashFactor) & (kSlots - 1);
  while (hashes[slot] != 0) slot = (slot + 1) & (kSlots - 1);
  hashes[slot] = static_cast<uint16_t>(location.position);
}

void WalIndex::cut(uint32_t last) {
  // Frame numbers start at 1: for `last` 0 the location of frame 1 is taken, and cleared with the rest.
  const Location location = location_of(std::max(last, 1U));
  const uint32_t kept = last == 0 ? 0 : location.position;
  for (size_t number = location.region + 1; number < regions_.size(); number++) {
    std::memset(regions_[number].get(), 0, kRegionBytes);
  }
  if (location.region >= regions_.size()) return;
  uint8_t* memory = regions_[location.region].get();
  const uint32_t first_free = location.offset + (last == 0 ? 0 : 4);
  std::memset(memory + first_free, 0, kSlotOffset - first_free);
  // Slots of the newest frames can be cleared: they are at the ends of the hash chains (walformat.html
  // 2.3.1).
  auto* hashes = reinterpret_cast<uint16_t*>(memory + kSlotOffset);
  for (uint32_t slot = 0; slot < kSlots; slot++) {
    if (hashes[slot] > kept) hashes[slot] = 0;
  }
}

uint32_t WalIndex::page_number(uint32_t number) const {
  const Location location = location_of(number);
  uint32_t found = 0;
  if (number != 0 && location.region < regions_.size())
    std::memcpy(&found, regions_[location.region].get() + location.offset, 4);
  return found;
}

void WalIndex::show(WalIndexHeader header) {
  checksum_of(header, header.checksum);
  auto* first = static_cast<uint8_t*>(region(0));
  std::memcpy(first, &header, sizeof(header));
  std::memcpy(first + sizeof(header), &header, sizeof(header));
}

WalIndexHeader WalIndex::header() const {
  WalIndexHeader header;
  std::memcpy(&header, regions_[0].get(), sizeof(header));
  return header;
}

void WalIndex::set_backfill(uint32_t number) {
  std::memcpy(static_cast<uint8_t*>(region(0)) + kBackfillOffset, &number, 4);
}

void WalIndex::release() {
  regions_.clear();
}

}  // namespace dqlite::vfs
