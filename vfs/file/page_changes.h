// The pages that are to be written to a database file. Their content is read only when it is needed, so that a large
// change takes 12 bytes of memory for each page.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "codec/base/status.h"

namespace dqlite::vfs {

// Reads a page in canonical form. `out` is one page long.
using PageSource = std::function<Status(uint32_t page_number, std::span<uint8_t> out)>;

struct PageChanges {
  std::vector<uint32_t> numbers{};  // ascending, and without the page of SQLite's lock bytes
  std::vector<uint64_t> hashes{};   // one for each number
  PageSource source{};              // is called in the order of `numbers`

  void add(uint32_t number, uint64_t hash) {
    numbers.push_back(number);
    hashes.push_back(hash);
  }
};

}  // namespace dqlite::vfs
