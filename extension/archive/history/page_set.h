// A set of page numbers, with a bit for each page. The time of `clear` depends on the members, and not on the size of
// the database. One thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <vector>

namespace dqlite::extension::archive {

class PageSet {
 public:
  [[nodiscard]] bool contains(uint32_t number) const {
    return number / 64 < words_.size() && (words_[number / 64] & bit_of(number)) != 0;
  }

  // Returns false if the page was a member already.
  bool insert(uint32_t number) {
    if (contains(number)) return false;
    const uint32_t word = number / 64;
    if (word >= words_.size()) words_.resize(size_t{word} + 1);
    if (words_[word] == 0) used_words_.push_back(word);
    words_[word] |= bit_of(number);
    return true;
  }

  void clear() {
    for (const uint32_t word : used_words_) words_[word] = 0;
    used_words_.clear();
  }

 private:
  static uint64_t bit_of(uint32_t number) { return uint64_t{1} << (number % 64); }

  std::vector<uint64_t> words_;
  std::vector<uint32_t> used_words_;
};

}  // namespace dqlite::extension::archive
