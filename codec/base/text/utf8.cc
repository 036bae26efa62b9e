#include "codec/base/text/utf8.h"

#include "codec/base/text/utf8_character.h"

namespace dqlite::base {
namespace {

std::string replace_unprintable(std::string_view text, const char* (*substitute)(char)) {
  std::string out;
  while (!text.empty()) {
    const size_t length = printable_character_length(text.data(), text.size());
    out += length == 0 ? substitute(text.front()) : text.substr(0, length);
    text.remove_prefix(length == 0 ? 1 : length);
  }
  return out;
}

}  // namespace

size_t utf8_length(std::string_view text) {
  return utf8_character_length(text.data(), text.size());
}

std::string printable_utf8(std::string_view text) {
  return replace_unprintable(text,
                             [](char byte) -> const char* { return byte == '\n' ? "\n" : "\xef\xbf\xbd"; });
}

std::string one_line(std::string_view text) {
  return replace_unprintable(text, substitute_for_byte);
}

std::string hex_escaped(std::string_view text, std::string_view prefix) {
  constexpr std::string_view kDigits = "0123456789ABCDEF";
  std::string out;
  for (const char c : text) {
    const auto byte = static_cast<uint8_t>(c);
    if (byte >= ' ' && byte <= '~' && c != '\'' && c != prefix.front()) {
      out += c;
    } else {
      out.append(prefix).append({kDigits[byte >> 4], kDigits[byte & 15]});
    }
  }
  return out;
}

}  // namespace dqlite::base
