// Makes any bytes fit to be shown to people. Any thread.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace dqlite::base {

// Returns the length of the character with which `text` begins, or 0 if it does not begin with UTF-8 (RFC 3629).
size_t utf8_length(std::string_view text);

// Returns `text` with U+FFFD in place of bytes that are no UTF-8, and of control characters other than the line
// feed.
std::string printable_utf8(std::string_view text);
// Like `printable_utf8`, but writes line ends and tabs as \n, \r and \t.
std::string one_line(std::string_view text);

// Returns a reversible form of `text`: `prefix` and two digits replace each byte that is not printable ASCII, the apostrophe,
// and the first character of `prefix`.
std::string hex_escaped(std::string_view text, std::string_view prefix);

}  // namespace dqlite::base
