#include "codec/base/text/sql_statements.h"

#include <algorithm>

namespace dqlite::base {
namespace {

// SQLite's parser takes this for a space, unless it is within a word.
constexpr std::string_view kSqlByteOrderMark = "\xEF\xBB\xBF";

bool is_sql_word_byte(char c) {
  const bool is_letter = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
  return is_letter || (c >= '0' && c <= '9') || c == '_' || c == '$' || static_cast<uint8_t>(c) >= 0x80;
}

// `keyword` is in lower case.
bool is_sql_keyword(std::string_view token, std::string_view keyword) {
  return std::ranges::equal(token, keyword, [](char typed, char letter) { return (typed | 0x20) == letter; });
}

bool is_blank_token(std::string_view token) {
  if (token == kSqlByteOrderMark) return true;
  return std::string_view(" \t\r\n\f").contains(token.front()) || token.starts_with("--") ||
         token.starts_with("/*");
}

// Returns 0 if a literal, a quoted name or a comment is not closed.
size_t sql_token_size(std::string_view sql) {
  const auto size_until = [sql](std::string_view closing, size_t from) {
    const size_t end = sql.find(closing, from);
    return end == std::string_view::npos ? 0 : end + closing.size();
  };

  const char first = sql.front();
  if (first == '\'' || first == '"' || first == '`') return size_until(sql.substr(0, 1), 1);
  if (first == '[') return size_until("]", 1);
  if (sql.starts_with("/*")) return size_until("*/", 2);
  if (sql.starts_with("--")) return std::min(sql.find('\n'), sql.size());
  if (sql.starts_with(kSqlByteOrderMark)) return kSqlByteOrderMark.size();
  if (!is_sql_word_byte(first)) return 1;
  return static_cast<size_t>(std::ranges::find_if_not(sql, is_sql_word_byte) - sql.begin());
}

}  // namespace

std::optional<size_t> StatementEnds::next(std::string_view sql) {
  while (position_ < sql.size()) {
    const std::string_view token = sql.substr(position_, sql_token_size(sql.substr(position_)));
    if (token.empty()) break;

    position_ += token.size();
    if (is_blank_token(token)) continue;

    state_ = state_after(token);
    if (state_ == State::kStart) return position_;
  }
  return std::nullopt;
}

StatementEnds::State StatementEnds::state_after(std::string_view token) const {
  const bool is_in_trigger = state_ == State::kTrigger || state_ == State::kTriggerSemicolon;
  if (token == ";") return is_in_trigger ? State::kTriggerSemicolon : State::kStart;

  const auto is = [token](std::string_view keyword) { return is_sql_keyword(token, keyword); };
  switch (state_) {
    case State::kStart:
      if (is("explain")) return State::kExplain;
      return is("create") ? State::kCreate : State::kOther;
    case State::kExplain:
      if (is("query") || is("plan")) return State::kExplain;
      return is("create") ? State::kCreate : State::kOther;
    case State::kCreate:
      if (is("temp") || is("temporary")) return State::kCreate;
      return is("trigger") ? State::kTrigger : State::kOther;
    case State::kTriggerSemicolon:
      return is("end") ? State::kTriggerEnd : State::kTrigger;
    case State::kTrigger:
    case State::kTriggerEnd:
      return State::kTrigger;
    case State::kOther:
      break;
  }
  return State::kOther;
}

}  // namespace dqlite::base
