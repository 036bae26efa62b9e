#include "extension/server/gateway/sql_text.h"

#include <algorithm>
#include <initializer_list>

#include "codec/base/text/sql_statements.h"
#include "codec/base/text/sql_words.h"
#include "vfs/sqlite/sqlite_handle.h"

namespace dqlite::extension {
namespace {

// Returns true if one of the words occurs anywhere, in any case, also within a literal or a longer word.
bool mentions(const std::string& sql, std::initializer_list<std::string_view> words) {
  const auto is_same = [](char a, char b) { return (a | 0x20) == (b | 0x20); };
  return std::any_of(words.begin(), words.end(), [&](std::string_view word) {
    return std::search(sql.begin(), sql.end(), word.begin(), word.end(), is_same) != sql.end();
  });
}

}  // namespace

bool is_blank(std::string_view sql) {
  return base::SqlWords(sql).skip_empty_statements();
}

std::string_view first_statement(std::string_view sql) {
  return sql.substr(0, base::StatementEnds().next(sql).value_or(sql.size()));
}

bool may_write(const std::string& sql) {
  if (has_several_statements(sql) ||
      mentions(sql, {"dqlite_drop", "dqlite_found", "dqlite_remove", "dqlite_role", "dqlite_transfer"}))
    return true;
  const std::string word = vfs::first_word(sql.c_str());
  if (word == "WITH") return mentions(sql, {"insert", "replace", "update", "delete"});
  return word != "SELECT" && word != "VALUES" && word != "EXPLAIN";
}

bool has_several_statements(const std::string& sql) {
  return !is_blank(std::string_view(sql).substr(first_statement(sql).size()));
}

bool may_leave_transaction(const std::string& sql) {
  const std::string word = vfs::first_word(sql.c_str());
  if (word.empty() || has_several_statements(sql)) return mentions(sql, {"begin", "savepoint"});
  return word == "BEGIN" || word == "SAVEPOINT";
}

}  // namespace dqlite::extension
