// Sizes in messages. Any thread.
#pragma once

#include <cstdint>
#include <string>

namespace dqlite::base {

constexpr uint64_t kBytesPerMb = 1 << 20;

// Returns a text such as "12 MB", rounded up.
inline std::string megabytes_text(uint64_t bytes) {
  return std::to_string((bytes + kBytesPerMb - 1) / kBytesPerMb) + " MB";
}

}  // namespace dqlite::base
