// Writes texts and real numbers as JSON. Inline, because dqlite-ctl uses it without linking this module.
#pragma once

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <string>
#include <string_view>

#include "codec/base/text/utf8.h"

namespace dqlite::extension {

// JSON must be UTF-8, so each other byte becomes U+FFFD.
inline void append_json_text(std::string& json, std::string_view text) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  json += '"';
  while (!text.empty()) {
    const char c = text.front();
    const auto byte = static_cast<unsigned char>(c);
    const size_t length = base::utf8_length(text);
    if (c == '"' || c == '\\') {
      json += {'\\', c};
    } else if (byte < 0x20) {
      json += {'\\', 'u', '0', '0', kDigits[byte >> 4], kDigits[byte & 15]};
    } else {
      json += length == 0 ? std::string_view("\xef\xbf\xbd") : text.substr(0, length);
    }
    text.remove_prefix(std::max<size_t>(length, 1));
  }
  json += '"';
}

// Returns the fewest digits that read back as `value`, with a point or an exponent so that they stay a real number.
// Infinity is 9e999, as in SQLite's JSON functions. SQLite has no NaN.
inline std::string real_text(double value) {
  if (!std::isfinite(value)) return value < 0 ? "-9e999" : "9e999";
  const bool is_fixed = value == 0 || (std::fabs(value) >= 1e-4 && std::fabs(value) < 1e16);
  std::array<char, 32> digits{};
  const std::string text(digits.data(),
                         std::to_chars(digits.data(), digits.data() + digits.size(), value,
                                       is_fixed ? std::chars_format::fixed : std::chars_format::scientific)
                             .ptr);
  return text.find_first_of(".e") == std::string::npos ? text + ".0" : text;
}

}  // namespace dqlite::extension
