// Conversions between texts, bytes and numbers that the stores share. Pure functions.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>
#include <string_view>

#include "codec/bytes.h"

namespace dqlite::extension::archive {

inline std::string_view as_text(ByteView bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

inline ByteView as_bytes(std::string_view text) {
  return {reinterpret_cast<const uint8_t*>(text.data()), text.size()};
}

// Returns nothing unless the whole text is a number.
inline std::optional<uint64_t> whole_number(std::string_view text, int base = 10) {
  uint64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, base);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return number;
}

// True if an object may have this name (store.h). A listing skips all others.
inline bool is_object_name(std::string_view name) {
  return !name.empty() && !name.ends_with('/') &&
         name.find_first_not_of("0123456789abcdefghijklmnopqrstuvwxyz-/") == std::string_view::npos;
}

}  // namespace dqlite::extension::archive
