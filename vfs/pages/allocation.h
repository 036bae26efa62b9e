// When the pages of a transaction can be moved from the state that it has read to a newer state of another
// size. Pure functions; a mistake here loses rows.
//
// The size of a database and the head of its free list are in page 1 (fileformat2.html, section 1.3), so
// SQLite writes page 1 whenever it allocates or frees a page.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>

#include "codec/bytes.h"
#include "vfs/pages/page.h"

namespace dqlite::vfs {

// True if two versions of page 1 are equal except for the size of the database, the first trunk page of the
// free list and the number of free pages.
inline bool differs_only_in_allocation(ByteView page1, ByteView other) {
  constexpr size_t kBegin = 28;
  constexpr size_t kEnd = 40;
  return page1.size() == other.size() && page1.size() > kEnd &&
         std::ranges::equal(page1.first(kBegin), other.first(kBegin)) &&
         std::ranges::equal(page1.subspan(kEnd), other.subspan(kEnd));
}

// True if the frames have neither page 1 nor a page beyond `page_count`, the size of the smaller state.
inline bool is_independent_of_allocation(std::span<const PageImage> frames, uint32_t page_count) {
  return std::ranges::none_of(frames, [page_count](const PageImage& frame) {
    return frame.number == 1 || frame.number > page_count;
  });
}

}  // namespace dqlite::vfs
