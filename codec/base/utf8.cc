#include "codec/base/utf8.h"

#include <bit>
#include <cstdint>

namespace dqlite::base {
namespace {

// Returns the length of the printable character with which `text` begins; 0 if there is none.
size_t printable_length(std::string_view text) {
  const size_t length = utf8_length(text);
  const std::string_view character = text.substr(0, length);
  const bool is_control = character < " " || (character >= "\x7f" && character <= "\xc2\x9f");
  return is_control && character != "\n" ? 0 : length;
}

}  // namespace

size_t utf8_length(std::string_view text) {
  const auto first = static_cast<uint8_t>(text.front());
  if (first < 0x80) return 1;
  const auto length = static_cast<size_t>(std::countl_one(first));
  if (length < 2 || length > 4 || length > text.size()) return 0;
  uint32_t code = first & (0x7fU >> length);
  for (const char next : text.substr(1, length - 1)) {
    if ((static_cast<uint8_t>(next) & 0xc0) != 0x80) return 0;
    code = code << 6 | (static_cast<uint8_t>(next) & 0x3f);
  }
  constexpr uint32_t kLowest[] = {0, 0, 0x80, 0x800, 0x10000};
  const bool is_surrogate = code >= 0xd800 && code < 0xe000;
  return code >= kLowest[length] && code <= 0x10ffff && !is_surrogate ? length : 0;
}

std::string printable_utf8(std::string_view text) {
  std::string out;
  while (!text.empty()) {
    const size_t length = printable_length(text);
    out += length == 0 ? "\xef\xbf\xbd" : text.substr(0, length);
    text.remove_prefix(length == 0 ? 1 : length);
  }
  return out;
}

}  // namespace dqlite::base
