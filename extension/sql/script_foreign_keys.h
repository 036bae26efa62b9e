// Switches the enforcement of foreign keys between the statements of a script of `dqlite-ctl sql`.
//
// With enforcement, DROP TABLE first deletes all rows, and that cascades. SQLite's usual way to change a column (new table,
// copy, DROP, RENAME) would then empty the child tables. So enforcement is suspended for DROP TABLE and ALTER TABLE, unless
// the script has set PRAGMA foreign_keys. That pragma has no effect within a transaction, so it does not count there.
//
// dqlite-ctl uses this class for a local node, and the library uses it for the leader (script_table.h). One thread uses an
// object. After a failure, the next statement must not run.
#pragma once

#include <algorithm>
#include <cctype>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "codec/base/quoting.h"
#include "codec/base/status.h"

namespace dqlite::extension {

// Reads the words at the beginning of an SQL statement.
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

class ScriptForeignKeys {
 public:
  // Runs one statement on the script's connection, which enforces foreign keys at first. Returns true if the result is 1.
  using Query = std::function<Result<bool>(const std::string& sql)>;

  explicit ScriptForeignKeys(Query query) : query_(std::move(query)) {}

  // Called before each statement is compiled. `sql` begins with that statement.
  Status before_statement(std::string_view sql) {
    if (is_set_by_script_) return Status::ok();
    if (resume_sql_ != nullptr) DQLITE_TRY(query_(std::exchange(resume_sql_, nullptr)));

    SqlWords words(sql);
    std::string verb = words.next();
    while (verb == ";") verb = words.next();

    if (verb == "pragma" && words.next_name() == "foreign_keys" && (words.accept("=") || words.accept("("))) {
      DQLITE_TRY_VALUE(is_set_by_script_, turn_off_by_pragma());
      return Status::ok();
    }

    if ((verb != "drop" && verb != "alter") || !words.accept("table")) return Status::ok();
    if (SqlWords ahead = words; ahead.accept("if") && ahead.accept("exists")) words = ahead;
    return suspend(verb == "drop", words.next_name());
  }

 private:
  Status suspend(bool is_drop, const std::string& table) {
    const Result<bool> has_violations = query_("SELECT dqlite_ctl_foreign_keys(0)");
    if (has_violations.status().message().find("no such function") != std::string::npos)
      return suspend_on_old_leader(is_drop, table);
    DQLITE_TRY(has_violations);
    resume_sql_ = "SELECT dqlite_ctl_foreign_keys(1)";
    if (!is_drop || !*has_violations) return Status::ok();

    // Dropping a child table resolves its deferred violations, but SQLite counts that only with enforcement.
    DQLITE_TRY_VALUE(const bool is_parent, may_be_parent(table));
    if (is_parent) return Status::ok();
    return query_(std::exchange(resume_sql_, nullptr)).status();
  }

  Status suspend_on_old_leader(bool is_drop, const std::string& table) {
    DQLITE_TRY_VALUE(const bool is_off, turn_off_by_pragma());
    if (is_off) resume_sql_ = "PRAGMA foreign_keys = ON";
    if (is_off || !is_drop) return Status::ok();

    DQLITE_TRY_VALUE(const bool is_parent, may_be_parent(table));
    if (!is_parent) return Status::ok();
    return {
        Code::kRefused,
        "cannot drop the table " + table +
            " in a transaction: the leader runs an older version, which could delete the rows that refer to "
            "the table; begin the script with PRAGMA foreign_keys = OFF, or use --database"};
  }

  // Returns false within a transaction.
  Result<bool> turn_off_by_pragma() {
    DQLITE_TRY(query_("PRAGMA foreign_keys = OFF"));
    DQLITE_TRY_VALUE(const bool is_on, query_("PRAGMA foreign_keys"));
    return !is_on;
  }

  // True if another table refers to `table`, or if `table` may be in another database than the main one.
  Result<bool> may_be_parent(const std::string& table) {
    const std::string name = base::sql_literal(table) + " COLLATE NOCASE";
    return query_(
        "SELECT 1 FROM main.sqlite_master AS child, pragma_foreign_key_list(child.name, 'main') AS reference "
        "WHERE reference.\"table\" = " +
        name + " AND child.name <> " + name + " UNION SELECT 1 FROM sqlite_temp_master WHERE name = " + name +
        " UNION SELECT 1 FROM pragma_database_list WHERE seq > 1");
  }

  Query query_;
  bool is_set_by_script_ = false;
  const char* resume_sql_ = nullptr;  // null unless enforcement is suspended
};

}  // namespace dqlite::extension
