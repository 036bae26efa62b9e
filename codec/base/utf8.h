// Makes any bytes fit to be shown to people. Any thread.
#pragma once

#include <string>
#include <string_view>

namespace dqlite::base {

// Returns `text` with U+FFFD in place of bytes that are no UTF-8, and of control characters other than the line
// feed.
std::string printable_utf8(std::string_view text);

}  // namespace dqlite::base
