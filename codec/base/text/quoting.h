// Quotes a user's text for a command that a message advises. Any thread.
#pragma once

#include <string>
#include <string_view>

#include "codec/base/text/utf8.h"

namespace dqlite::base {

// Returns `text` as a string literal of SQL.
inline std::string sql_literal(std::string_view text) {
  std::string literal = "'";
  for (const char c : text) literal.append(c == '\'' ? 2 : 1, c);
  return literal + "'";
}

// Returns `text` as one word of a shell.
inline std::string shell_word(std::string_view text) {
  constexpr std::string_view kPlain =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-+.,:/@%";
  if (!text.empty() && text.find_first_not_of(kPlain) == std::string_view::npos) return std::string(text);
  // Such a text would be changed when the message is printed.
  if (one_line(text) != text) return "$'" + hex_escaped(text, "\\x") + "'";

  std::string word = "'";
  for (const char c : text) word += c == '\'' ? "'\\''" : std::string(1, c);
  return word + "'";
}

}  // namespace dqlite::base
