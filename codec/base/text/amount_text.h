// Sizes in messages that may be far below a megabyte. Any thread.
#pragma once

#include <cstdint>
#include <string>

#include "codec/base/text/megabytes.h"

namespace dqlite::base {

// Returns a text such as "7 bytes", "40 KB" or "12 MB", rounded up.
inline std::string amount_text(uint64_t bytes) {
  constexpr uint64_t kBytesPerKb = 1 << 10;
  if (bytes == 1) return "1 byte";
  if (bytes < kBytesPerKb) return std::to_string(bytes) + " bytes";
  if (bytes > kBytesPerMb - kBytesPerKb) return megabytes_text(bytes);
  return std::to_string((bytes + kBytesPerKb - 1) / kBytesPerKb) + " KB";
}

}  // namespace dqlite::base
