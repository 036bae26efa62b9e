// The sequence of each page's newest frame, also where that frame is not held any more: tells when a page was
// changed last. A private part of MemoryWal.
//
// A sparse table in groups of neighbouring pages: a transaction mostly changes neighbours, and a large one
// enters all its pages while the database's mutex is held.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <unordered_map>

namespace dqlite::vfs {

class NewestFrames {
 public:
  // Returns 0 if the page has none.
  [[nodiscard]] uint64_t of(uint32_t page_number) const {
    const auto group = groups_.find(page_number / kPages);
    return group == groups_.end() ? 0 : group->second[page_number % kPages];
  }
  void set(uint32_t page_number, uint64_t sequence) {
    groups_[page_number / kPages][page_number % kPages] = sequence;
  }
  // Changes the entry of a page that has one. Neither allocates nor frees memory; call `trim` afterwards.
  void change(uint32_t page_number, uint64_t sequence) {
    groups_.find(page_number / kPages)->second[page_number % kPages] = sequence;
  }
  void trim() { drop_groups_up_to(0); }
  // Drops entries at or below `sequence`, about which nobody asks any more. Searches only when the table has
  // doubled since the last time.
  void forget(uint64_t sequence) {
    if (groups_.size() < forget_at_) return;
    drop_groups_up_to(sequence);
    forget_at_ = std::max(kForgetFrom, 2 * groups_.size());
  }
  void clear() { groups_.clear(); }

 private:
  static constexpr uint32_t kPages = 16;
  using Group = std::array<uint64_t, kPages>;

  void drop_groups_up_to(uint64_t sequence) {
    std::erase_if(groups_,
                  [sequence](const auto& entry) { return std::ranges::max(entry.second) <= sequence; });
  }

  static constexpr size_t kForgetFrom = 1024;

  std::unordered_map<uint32_t, Group> groups_;
  size_t forget_at_ = kForgetFrom;
};

}  // namespace dqlite::vfs
