// The subcommand that runs the operator's SQL.
#include <iostream>
#include <iterator>

#include "codec/base/quoting.h"
#include "extension/ctl/subcommand.h"
#include "extension/ctl/terminal.h"
#include "extension/ctl/wording.h"

namespace dqlite::ctl {
namespace {

Result<std::string> statements_of(const Invocation& invocation) {
  const bool is_argument = !invocation.arguments.empty() && invocation.arguments[0] != "-";
  if (!is_argument && can_ask()) std::cerr << "Enter SQL, and end it with Ctrl-D.\n";
  const std::string text =
      is_argument ? invocation.arguments[0] : std::string(std::istreambuf_iterator<char>(std::cin), {});
  if (stop_signal() != 0) return Status(Code::kRefused, "interrupted; nothing was run");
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
  return text.substr(0, text.find(sql) + sql.size());  // leading blank lines count in line numbers
}

}  // namespace

Status run_sql(const Invocation& invocation) {
  Target& target = invocation.target;
  DQLITE_TRY_VALUE(const std::string sql, statements_of(invocation));
  if (const Status opened = target.open_database(Target::Database::kOnlyOrNew); !opened)
    return {opened.code(), in_command_words(opened.message(), target.location().options())};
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
