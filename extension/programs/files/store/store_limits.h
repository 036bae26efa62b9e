// What the store accepts. Tests lower these numbers. Pure.
#pragma once

#include <cstddef>
#include <cstdint>

#include "codec/file_store.h"

namespace dqlite::launcher::files {

struct Limits {
  uint64_t file_bytes = uint64_t{4} << 30;
  uint64_t database_bytes = codec::kMaxStoredBytes;  // if it is stored page by page
  uint64_t total_bytes = codec::kMaxStoredBytes;
  uint64_t count = 500000;
  // A larger transaction would delay the COMMITs of the program for longer.
  size_t transaction_bytes = 2 << 20;
};

}  // namespace dqlite::launcher::files
