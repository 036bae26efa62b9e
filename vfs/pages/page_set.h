// A set of page numbers that is cheap to add to and to clear. With kMostPages members it becomes the set of
// all pages.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <vector>

namespace dqlite::vfs {

class PageSet {
 public:
  static constexpr size_t kMostPages = 1 << 16;

  // Adds a page number, from 1. Throws std::bad_alloc, and leaves the set unchanged then.
  void add(uint32_t page_number) {
    if (is_all_) return;
    if (slots_.empty() || 2 * pages_.size() >= slots_.size()) grow();
    const size_t slot = slot_of(page_number);
    if (slots_[slot] != 0) return;
    pages_.push_back(page_number);
    slots_[slot] = page_number;
    is_all_ = pages_.size() == kMostPages;
  }

  void clear() {
    is_all_ = false;
    if (pages_.empty()) return;
    // Frees a large table, so that clearing a set costs no more than filling it did.
    if (slots_.size() > 8 * pages_.size() && slots_.size() > kFirstSlots) {
      slots_ = {};
    } else {
      std::fill(slots_.begin(), slots_.end(), 0);
    }
    pages_.clear();
  }

  [[nodiscard]] bool has(uint32_t page_number) const {
    return is_all_ || (!slots_.empty() && slots_[slot_of(page_number)] != 0);
  }
  [[nodiscard]] bool is_all() const { return is_all_; }
  // In the order in which they were added. Only some of them, if `is_all`.
  [[nodiscard]] const std::vector<uint32_t>& pages() const { return pages_; }

 private:
  static constexpr size_t kFirstSlots = 64;

  // Returns the slot that has the page number, or the free one where it belongs.
  [[nodiscard]] size_t slot_of(uint32_t page_number) const {
    size_t slot = (page_number * 2654435769U >> 8) & (slots_.size() - 1);
    while (slots_[slot] != 0 && slots_[slot] != page_number) slot = (slot + 1) & (slots_.size() - 1);
    return slot;
  }
  void grow() {
    std::vector<uint32_t> larger(std::max(kFirstSlots, 2 * slots_.size()));
    pages_.reserve(larger.size() / 2 + 1);
    slots_.swap(larger);
    for (const uint32_t page_number : pages_) slots_[slot_of(page_number)] = page_number;
  }

  std::vector<uint32_t> slots_;  // size is a power of two, at most half of them used; 0: free
  std::vector<uint32_t> pages_;
  bool is_all_ = false;
};

}  // namespace dqlite::vfs
