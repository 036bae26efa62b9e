// Writes numbers with a point, whatever the locale of the application is.
#pragma once

#include <array>
#include <charconv>
#include <string>

namespace dqlite::extension::http {

// Returns the shortest text that reads back as `value`.
inline std::string exact_text(double value) {
  std::array<char, 400> text{};
  return {text.data(), std::to_chars(text.begin(), text.end(), value, std::chars_format::fixed).ptr};
}

inline std::string rounded_text(double value, int decimals) {
  std::array<char, 400> text{};
  return {text.data(),
          std::to_chars(text.begin(), text.end(), value, std::chars_format::fixed, decimals).ptr};
}

}  // namespace dqlite::extension::http
