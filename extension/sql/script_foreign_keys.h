// Switches the enforcement of foreign keys between the statements of a script of `dqlite-ctl sql`.
//
// With enforcement, DROP TABLE first deletes all rows, and that cascades. SQLite's usual way to change a column (new table,
// copy, DROP, RENAME) would then empty the child tables. So enforcement is suspended for DROP TABLE and ALTER TABLE, unless
// the script has set PRAGMA foreign_keys. That pragma has no effect within a transaction, so it does not count there.
//
// dqlite-ctl uses this class for a local node, and the library uses it for the leader (script_table.h). One thread uses an
// object. After a failure, the next statement must not run.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "codec/base/quoting.h"
#include "codec/base/status.h"
#include "extension/gateway/sql_words.h"

namespace dqlite::extension {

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
    words.skip_empty_statements();
    const std::string verb = words.next();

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
