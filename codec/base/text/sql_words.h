// Reads the words at the beginning of an SQL statement. It calls no function of SQLite, so dqlite-ctl can use it, too.
#pragma once

#include <algorithm>
#include <cctype>
#include <string>
#include <string_view>

namespace dqlite::base {

class SqlWords {
 public:
  explicit SqlWords(std::string_view sql) : rest_(sql) {}

  // Returns the next word or punctuation mark in lower case and without quotes. Returns an empty text at the end.
  std::string next() {
    skip_blanks();
    if (rest_.empty()) return "";

    const bool is_quoted = std::string_view("'\"`[").find(rest_.front()) != std::string_view::npos;
    std::string word = is_quoted ? take_quoted() : take_bare();
    for (char& c : word) c = static_cast<char>(std::tolower(static_cast<unsigned char>(c)));
    return word;
  }

  // True if only spaces, comments and semicolons are left. Those at the beginning are consumed.
  bool skip_empty_statements() {
    skip_blanks();
    while (skip(";")) skip_blanks();
    return rest_.empty();
  }

  // True if `word` is next. It is then consumed.
  bool accept(std::string_view word) {
    SqlWords ahead = *this;
    if (ahead.next() != word) return false;
    *this = ahead;
    return true;
  }

  // Returns the next name, without its schema.
  std::string next_name() {
    const std::string first = next();
    return accept(".") ? next() : first;
  }

  [[nodiscard]] std::string_view rest() const { return rest_; }

 private:
  bool skip(std::string_view prefix) {
    if (!rest_.starts_with(prefix)) return false;
    rest_.remove_prefix(prefix.size());
    return true;
  }

  // Returns the text before `end`, and consumes both.
  std::string_view take_until(std::string_view end) {
    const std::string_view text = rest_.substr(0, rest_.find(end));
    rest_.remove_prefix(text.size());
    skip(end);
    return text;
  }

  void skip_blanks() {
    constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";  // a space to SQLite
    while (true) {
      rest_.remove_prefix(std::min(rest_.find_first_not_of(" \t\r\n\f\v"), rest_.size()));
      if (skip("--")) {
        take_until("\n");
      } else if (skip("/*")) {
        take_until("*/");
      } else if (!skip(kByteOrderMark)) {
        return;
      }
    }
  }

  std::string take_quoted() {
    if (skip("[")) return std::string(take_until("]"));

    const std::string_view quote = rest_.substr(0, 1);
    skip(quote);
    std::string word(take_until(quote));
    while (skip(quote)) word.append(quote).append(take_until(quote));
    return word;
  }

  std::string take_bare() {
    const auto is_in_name = [](unsigned char c) {
      return std::isalnum(c) != 0 || c == '_' || c == '$' || c >= 0x80;
    };
    const auto length = static_cast<size_t>(std::ranges::find_if_not(rest_, is_in_name) - rest_.begin());
    std::string word(rest_.substr(0, std::max<size_t>(length, 1)));
    rest_.remove_prefix(word.size());
    return word;
  }

  std::string_view rest_;
};

// Returns the end of an error message about the first statement at or after `offset`. It is empty if `script` has one line.
inline std::string statement_location(std::string_view script, size_t offset) {
  if (!script.contains('\n')) return "";

  SqlWords words(script.substr(offset));
  words.skip_empty_statements();
  script.remove_suffix(words.rest().size());
  return " (in the statement at line " + std::to_string(std::ranges::count(script, '\n') + 1) + ")";
}

}  // namespace dqlite::base
