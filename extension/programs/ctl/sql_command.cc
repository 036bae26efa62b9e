// The subcommand that runs the operator's SQL.
#include <algorithm>
#include <iostream>

#include "codec/base/quoting.h"
#include "codec/base/sql_words.h"
#include "extension/programs/ctl/shell.h"
#include "extension/programs/ctl/standard_streams.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal.h"
#include "extension/programs/ctl/wording.h"

namespace dqlite::ctl {
namespace {

// Returns the text before `end`, and removes both from `text`.
std::string_view take_through(std::string_view& text, std::string_view end) {
  const std::string_view taken = text.substr(0, text.find(end));
  text.remove_prefix(std::min(text.size(), taken.size() + end.size()));
  return taken;
}

// True if statements follow a carriage return within `comment`. Other words there may be prose, unless they end the script.
bool hides_statements(std::string_view comment, bool ends_script) {
  take_through(comment, "\r");
  std::string hidden(comment);
  std::ranges::replace(hidden, '\r', '\n');

  if (base::SqlWords(hidden).skip_empty_statements()) return false;
  return ends_script || hidden.find(';') != std::string::npos;
}

// SQLite ends a `--` comment only at a line feed.
Status check_line_ends(std::string_view sql) {
  while (!sql.empty()) {
    const std::string_view first = sql.substr(0, 1);
    sql.remove_prefix(1);

    if (first == "'" || first == "\"" || first == "`") {
      take_through(sql, first);
    } else if (first == "[") {
      take_through(sql, "]");
    } else if (first == "/" && sql.starts_with('*')) {
      sql.remove_prefix(1);
      take_through(sql, "*/");
    } else if (first == "-" && sql.starts_with('-')) {
      const std::string_view comment = take_through(sql, "\n");
      if (!hides_statements(comment, sql.empty())) continue;

      return {
          Code::kInvalid,
          "the script was not run: it has CR line ends (carriage returns), so a -- comment would hide the "
          "statements after it; convert the line ends to LF, as with: tr '\\r' '\\n'"};
    }
  }
  return Status::ok();
}

Result<std::string> statements_of(const Invocation& invocation) {
  const bool is_argument = !invocation.arguments.empty() && invocation.arguments[0] != "-";
  if (!is_argument && can_ask()) std::cerr << "Enter SQL, and end it with Ctrl-D.\n";
  const Result<std::string> input = is_argument ? invocation.arguments[0] : read_input_text();
  if (stop_signal() != 0) return Status(Code::kRefused, "interrupted; nothing was run");
  DQLITE_TRY(input);

  const std::string& text = *input;
  if (text.find('\0') != std::string::npos)
    return Status(Code::kInvalid, "the SQL text contains a NUL byte; save it as UTF-8");
  if (vfs::trimmed(text).empty()) return Status(Code::kInvalid, "no SQL statement was given");
  const std::string sql(vfs::trimmed(text));
  if (is_argument && sql.ends_with(".sql") && sql.find(' ') == std::string::npos)
    return Status(Code::kInvalid, "'" + sql + "' is a file name, not SQL; did you mean: dqlite-ctl sql < " +
                                      base::shell_word(sql) + "?");
  if (sql.starts_with('.'))
    return Status(
        Code::kInvalid,
        "'" + one_line(sql.substr(0, sql.find_first_of(" \r\n"))) +
            "' is a command of the sqlite3 shell, not SQL; for the tables, run: SELECT name, sql FROM sqlite_schema");
  DQLITE_TRY(check_line_ends(sql));
  return text.substr(0, text.find(sql) + sql.size());  // leading blank lines count in line numbers
}

Status open_for_sql(Target& target) {
  target.require_schema();
  const Status opened = target.open_database(Target::Database::kOnlyOrNew);
  if (opened.is_ok()) return Status::ok();
  return {opened.code(), in_command_words(opened.message(), target.location().options())};
}

}  // namespace

Status run_sql(const Invocation& invocation) {
  Target& target = invocation.target;
  if (invocation.arguments.empty() && can_ask()) {
    DQLITE_TRY(open_for_sql(target));
    return run_shell(invocation);
  }

  DQLITE_TRY_VALUE(const std::string sql, statements_of(invocation));
  DQLITE_TRY(open_for_sql(target));
  std::string output;
  const auto take = [&](const Table& table) {
    if (!table.rows.empty())
      output += invocation.wants_json() ? json_array(table) + "\n" : aligned_text(table);
  };
  Status done = with_progress(
      "running", [&target] { target.interrupt(); }, [&] { return target.run_script(sql, take); });
  std::cout << (output.empty() && done && invocation.wants_json() ? "[]\n" : output);
  if (!done && stop_signal() != 0)
    return {Code::kUnknown, "interrupted; statements that had finished may have been committed"};
  return {done.code(), with_command_settings(done.message())};
}

}  // namespace dqlite::ctl
