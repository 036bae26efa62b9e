#include "extension/server/gateway/sql_text.h"

#include <strings.h>

#include <algorithm>
#include <initializer_list>

#include "codec/base/text/sql_words.h"
#include "vfs/os/sqlite_api.h"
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

// Returns the offset of the next semicolon from `at` on that is outside literals, names and comments.
size_t next_semicolon(std::string_view sql, size_t at) {
  while (at < sql.size() && sql[at] != ';') {
    const char c = sql[at];
    if (c == '\'' || c == '"' || c == '`') {
      at = sql.find(c, at + 1);
    } else if (c == '[') {
      at = sql.find(']', at);
    } else if (sql.substr(at, 2) == "--") {
      at = sql.find('\n', at);
    } else if (sql.substr(at, 2) == "/*") {
      at = sql.find("*/", at + 2);
      if (at != std::string_view::npos) at++;
    }
    if (at == std::string_view::npos) return at;
    at++;
  }
  return at < sql.size() ? at : std::string_view::npos;
}

// Semicolons within a trigger end no statement. If SQLite cannot tell (SQLITE_OMIT_COMPLETE), every one does.
bool ends_statement(std::string_view sql, size_t semicolon) {
  return vfs::lacks_complete() || sqlite3_complete(std::string(sql.substr(0, semicolon + 1)).c_str()) != 0;
}

}  // namespace

bool is_blank(std::string_view sql) {
  return base::SqlWords(sql).skip_empty_statements();
}

std::string_view first_statement(std::string_view sql) {
  size_t end = next_semicolon(sql, 0);
  while (end != std::string_view::npos && !ends_statement(sql, end)) end = next_semicolon(sql, end + 1);
  if (end == std::string_view::npos) return sql;
  return sql.substr(0, end + 1);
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
