// Switches the enforcement of foreign keys between the statements of a script of `dqlite-ctl sql`.
//
// With enforcement, DROP TABLE first deletes all rows, and that cascades. SQLite's usual way to change a column (new table,
// copy, DROP, RENAME) would then empty the child tables. So enforcement is suspended for DROP TABLE and RENAME TO, unless
// the script has set PRAGMA foreign_keys outside a transaction. SQLite ignores that pragma within a transaction. There, this
// class applies OFF itself, and ON only undoes such an OFF.
//
// dqlite-ctl uses this class for a local node and in its shell, and the library uses it for a script on the leader
// (script_table.h). One thread uses an object. If `before_statement` fails, that statement must not run.
#pragma once

#include <cstdlib>
#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "codec/base/status.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/sql_words.h"

namespace dqlite::extension {

class ScriptForeignKeys {
 public:
  // Runs one statement on the script's connection, which enforces foreign keys at first. Returns true if the result is 1.
  // Before the script's first statement, it gets only a setting and its result is ignored, so both can be retried together.
  using Query = std::function<Result<bool>(const std::string& sql)>;

  explicit ScriptForeignKeys(Query query) : query_(std::move(query)) {}

  // Called before each statement is compiled. `sql` begins with that statement.
  Status before_statement(std::string_view sql) {
    if (is_set_by_script_) return Status::ok();
    statement_count_++;
    DQLITE_TRY(resume());

    base::SqlWords words(sql);
    words.skip_empty_statements();
    const std::string verb = words.next();

    if (verb == "pragma" && accept_setting(words)) return apply_pragma(means_on(words));

    if (is_turned_off_ || (verb != "drop" && verb != "alter") || !words.accept("table")) return Status::ok();
    if (base::SqlWords ahead = words; ahead.accept("if") && ahead.accept("exists")) words = ahead;
    const std::string table = words.next_name();
    if (verb == "alter" && !(words.accept("rename") && words.accept("to"))) return Status::ok();
    return suspend(verb == "drop", table);
  }

  // True if `sql` sets PRAGMA foreign_keys.
  static bool is_setting(std::string_view sql) {
    base::SqlWords words(sql);
    words.skip_empty_statements();
    return words.accept("pragma") && accept_setting(words);
  }

  // Called when a new connection has replaced the old one. The caller then repeats the last setting outside a transaction.
  Status after_reconnect() {
    resume_sql_ = nullptr;
    return is_turned_off_ ? query_("PRAGMA foreign_keys = OFF").status() : Status::ok();
  }

 private:
  static bool accept_setting(base::SqlWords& words) {
    return words.next_name() == "foreign_keys" && (words.accept("=") || words.accept("("));
  }

  static bool means_on(base::SqlWords words) {
    words.accept("+");
    const std::string value = words.next();
    return value == "on" || value == "yes" || value == "true" || std::strtol(value.c_str(), nullptr, 0) > 0;
  }

  Status apply_pragma(bool is_on) {
    // turn_off_by_pragma() detects a transaction only with enforcement.
    if (std::exchange(is_turned_off_, false)) DQLITE_TRY(query_("SELECT dqlite_ctl_foreign_keys(1)"));
    DQLITE_TRY_VALUE(is_set_by_script_, turn_off_by_pragma());
    // A shell continues even if the statement itself fails.
    if (is_set_by_script_ && is_on) return query_("PRAGMA foreign_keys = ON").status();
    if (is_set_by_script_ || is_on) return Status::ok();

    DQLITE_TRY(turn_off_by_function());
    is_turned_off_ = true;
    return Status::ok();
  }

  Status suspend(bool is_drop, const std::string& table) {
    DQLITE_TRY_VALUE(const bool is_off, turn_off_by_pragma());
    if (is_off) {
      resume_sql_ = "PRAGMA foreign_keys = ON";
      return Status::ok();
    }

    DQLITE_TRY_VALUE(const bool has_violations, turn_off_by_function());
    resume_sql_ = "SELECT dqlite_ctl_foreign_keys(1)";
    if (!is_drop || !has_violations) return Status::ok();

    // Dropping a child table resolves its deferred violations, but SQLite counts that only with enforcement.
    DQLITE_TRY_VALUE(const bool cascades, may_cascade(table));
    DQLITE_TRY_VALUE(const bool is_child, query_("SELECT 1 FROM pragma_foreign_key_list(" +
                                                 base::sql_literal(table) + ") LIMIT 1"));
    return is_child && !cascades ? resume() : Status::ok();
  }

  Status resume() {
    if (resume_sql_ != nullptr) DQLITE_TRY(query_(resume_sql_));
    resume_sql_ = nullptr;
    return Status::ok();
  }

  // Returns false within a transaction.
  Result<bool> turn_off_by_pragma() {
    DQLITE_TRY(query_("PRAGMA foreign_keys = OFF"));
    if (statement_count_ == 1) return true;
    DQLITE_TRY_VALUE(const bool is_on, query_("PRAGMA foreign_keys"));
    return !is_on;
  }

  // Returns true if the transaction has deferred violations.
  Result<bool> turn_off_by_function() { return query_("SELECT dqlite_ctl_foreign_keys(0)"); }

  // True if a DELETE from `table` may change another table, or if `table` may be in another database than the main one.
  Result<bool> may_cascade(const std::string& table) {
    const std::string name = base::sql_literal(table) + " COLLATE NOCASE";
    return query_(
        formatted("SELECT 1 FROM main.sqlite_master AS child, pragma_foreign_key_list(child.name, 'main') AS "
                  "reference WHERE on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT') AND "
                  "reference.\"table\" = {} AND child.name <> {} UNION SELECT 1 FROM sqlite_temp_master "
                  "WHERE name = {} UNION SELECT 1 FROM pragma_database_list WHERE seq > 1",
                  name, name, name));
  }

  Query query_;
  size_t statement_count_ = 0;
  bool is_set_by_script_ = false;     // true after the pragma outside a transaction
  bool is_turned_off_ = false;        // true after OFF within a transaction
  const char* resume_sql_ = nullptr;  // null unless enforcement is suspended
};

}  // namespace dqlite::extension
