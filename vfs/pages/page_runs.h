// Splits ascending page numbers into runs of consecutive pages, each of which one call can read or write.
#pragma once

#include <cstdint>
#include <span>

#include "codec/base/status.h"

namespace dqlite::vfs {

// `pages` has the content of the pages `numbers`, one after the other. Calls `visit(first_page, content)` for each run, until
// a call fails.
template <typename Byte>
Status for_each_run(std::span<const uint32_t> numbers, std::span<Byte> pages, size_t page_size, auto visit) {
  for (size_t begin = 0, end = 0; begin < numbers.size(); begin = end) {
    while (end < numbers.size() && numbers[end] - numbers[begin] == end - begin) end++;
    DQLITE_TRY(visit(numbers[begin], pages.subspan(begin * page_size, (end - begin) * page_size)));
  }
  return Status::ok();
}

}  // namespace dqlite::vfs
