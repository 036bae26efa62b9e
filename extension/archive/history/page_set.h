// Containers that are indexed by page numbers. These come from the archive, so a high one must not cost memory for all
// lower ones. One thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <vector>

namespace dqlite::extension::archive {

// An array of integers that are 0 until they are set. It allocates blocks on demand.
template <typename T>
class SparseArray {
 public:
  [[nodiscard]] T get(uint32_t index) const {
    const size_t block = index / kBlockSize;
    return block < blocks_.size() && blocks_[block] ? (*blocks_[block])[index % kBlockSize] : 0;
  }

  void set(uint32_t index, T value) {
    const size_t block = index / kBlockSize;
    if (block >= blocks_.size()) blocks_.resize(block + 1);
    if (!blocks_[block]) blocks_[block] = std::make_unique<std::array<T, kBlockSize>>();
    (*blocks_[block])[index % kBlockSize] = value;
  }

 private:
  static constexpr size_t kBlockSize = 4096 / sizeof(T);

  std::vector<std::unique_ptr<std::array<T, kBlockSize>>> blocks_;
};

// A bit for each page. The time of `clear` depends on the members, and not on the size of the database.
class PageSet {
 public:
  [[nodiscard]] bool contains(uint32_t number) const {
    return (words_.get(number / 64) & bit_of(number)) != 0;
  }

  // Returns false if the page was a member already.
  bool insert(uint32_t number) {
    const uint64_t word = words_.get(number / 64);
    if (word == 0) used_words_.push_back(number / 64);
    words_.set(number / 64, word | bit_of(number));
    return (word & bit_of(number)) == 0;
  }

  void clear() {
    for (const uint32_t index : used_words_) words_.set(index, 0);
    used_words_.clear();
  }

 private:
  static uint64_t bit_of(uint32_t number) { return uint64_t{1} << (number % 64); }

  SparseArray<uint64_t> words_;
  std::vector<uint32_t> used_words_;
};

}  // namespace dqlite::extension::archive
