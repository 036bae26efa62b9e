// The subcommand that runs the operator's SQL.
#include <unistd.h>

#include <iostream>
#include <optional>
#include <utility>

#include "codec/base/text/quoting.h"
#include "codec/base/text/sql_words.h"
#include "codec/options/parameter_values.h"
#include "extension/programs/ctl/shell/shell.h"
#include "extension/programs/ctl/subcommand.h"
#include "extension/programs/ctl/terminal/result_text.h"
#include "extension/programs/ctl/terminal/script_input.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

// True if text follows a CR within what may be a `--` comment, which SQLite ends only at a line feed.
bool may_hide_text(std::string_view sql) {
  for (size_t begin = 0, end = 0; (begin = sql.find("--", end)) != std::string::npos;) {
    end = sql.find('\n', begin);
    if (codec::trimmed(sql.substr(begin, end - begin)).find('\r') != std::string::npos) return true;
  }
  return false;
}

// A comment would silently hide statements of such a script, or the WHERE of a DELETE.
Status check_line_ends(std::string_view sql) {
  const bool has_only_cr = codec::trimmed(sql).find('\r') != std::string::npos && !sql.contains('\n');
  if (!has_only_cr && !may_hide_text(sql)) return Status::ok();
  return {Code::kInvalid,
          "the script was not run: it has CR line ends (carriage returns); convert them to LF, as with: "
          "tr '\\r' '\\n', or write char(13) for that character in a text"};
}

// True if `sql` begins like the output of the sqlite3 shell's .dump.
bool is_dump(std::string_view sql) {
  base::SqlWords words(sql);
  for (const char* word : {"pragma", "foreign_keys", "=", "off", ";", "begin", "transaction", ";"}) {
    if (words.next() != word) return false;
  }
  return true;
}

// SQLite stores the bytes of a literal as they are, and most drivers then fail to read that row. A dump reproduces what its database had.
Status check_encoding(std::string_view sql) {
  const std::optional<size_t> line = first_line_without_utf8(sql);
  if (!line) return Status::ok();

  const std::string cause = "line " + std::to_string(*line) + " is not valid UTF-8";
  const std::string remedy =
      "if its encoding is Windows-1252 or Latin-1, convert it with: iconv -f WINDOWS-1252 -t UTF-8";
  if (!is_dump(codec::trimmed(sql)))
    return {Code::kInvalid, "the script was not run: " + cause + "; " + remedy};

  std::cerr << formatted("warning: the dump's texts are stored unchanged, although {}; {}\n", cause, remedy);
  return Status::ok();
}

Result<std::string> statements_of(const Invocation& invocation) {
  const bool is_argument = !invocation.arguments.empty() && invocation.arguments[0] != "-";
  if (!is_argument && can_ask()) std::cerr << "Enter SQL, and end it with Ctrl-D.\n";
  Result<std::string> input = is_argument ? invocation.arguments[0] : read_script();
  if (stop_signal() != 0) return Status(Code::kRefused, "interrupted; nothing was run");
  DQLITE_TRY(input);

  const std::string_view sql = codec::trimmed(*input);
  if (sql.empty()) return Status(Code::kInvalid, "no SQL statement was given");
  if (is_argument && sql.ends_with(".sql") && !sql.contains(' '))
    return Status(Code::kInvalid,
                  formatted("'{}' is a file name, not SQL; did you mean: dqlite-ctl sql < {}?", sql,
                            base::shell_word(std::string(sql))));
  if (sql.starts_with('.'))
    return Status(
        Code::kInvalid,
        "'" + one_line(sql.substr(0, sql.find_first_of(" \r\n"))) +
            "' is a command of the sqlite3 shell, not SQL; for the tables, run: SELECT name, sql FROM sqlite_schema");
  DQLITE_TRY(check_line_ends(*input));
  DQLITE_TRY(check_encoding(*input));

  // Leading blank lines stay, because they count in line numbers.
  input->resize(static_cast<size_t>(sql.data() - input->data()) + sql.size());
  return input;
}

Status choose_read_mode(const Invocation& invocation) {
  if (invocation.line.values.contains("read") && !invocation.target.location().is_local())
    return {
        Code::kInvalid,
        "--read does not work with --node, because the statements run on the leader; run the command on a machine "
        "of the cluster, with --database"};

  const std::string typed = invocation.option("read", std::string(parameter::kRead.default_word));
  const std::string mistake = codec::mistake_in_value(parameter::kRead, typed);
  if (!mistake.empty()) return {Code::kInvalid, "invalid --read '" + typed + "': " + mistake};

  invocation.target.set_read_mode(typed);
  return Status::ok();
}

Status open_for_sql(Target& target) {
  target.require_schema();
  const Status opened = target.open_database(Target::Database::kOnlyOrNew);
  if (opened.is_ok()) return Status::ok();
  return {opened.code(), in_command_words(opened.message(), target.location().options())};
}

// Prints the results of a script, and shows its progress until then. A small output is held until the end, so that a slow reader
// cannot keep a transaction open.
class ScriptOutput {
 public:
  explicit ScriptOutput(const Invocation& invocation)
      : target_(invocation.target), is_json_(invocation.wants_json()), text_(is_json_) {
    show_progress("running");
  }

  Status take_part(const Table& part) { return print(text_.of_part(part)); }

  Status take_last(const Table& part) {
    if (!part.rows.empty()) has_rows_ = true;
    held_ += text_.of_last_part(part);
    return held_.size() < kResultPartBytes ? Status::ok() : print("");
  }

  void finish(bool has_succeeded) {
    progress_.reset();
    std::cout << held_;
    if (is_json_ && has_succeeded && !has_rows_) std::cout << "[]\n";
  }

 private:
  void show_progress(const std::string& activity) {
    progress_.emplace(activity, [this] { target_.interrupt(); });
  }

  Status print(const std::string& text) {
    // The progress line would end up between the rows.
    if (!std::exchange(has_printed_, true)) show_progress("");

    const std::string pending = std::exchange(held_, "") + text;
    if (wait_until_writable(STDOUT_FILENO) && write_rows(pending).is_ok()) return Status::ok();
    return {Code::kIo, "cannot write the result to standard output; later statements were not run"};
  }

  Target& target_;
  const bool is_json_;
  ResultText text_;
  std::string held_;
  bool has_rows_ = false;
  bool has_printed_ = false;
  std::optional<Progress> progress_;
};

}  // namespace

Status run_sql(const Invocation& invocation) {
  Target& target = invocation.target;
  DQLITE_TRY(choose_read_mode(invocation));
  if (invocation.arguments.empty() && can_ask()) {
    DQLITE_TRY(open_for_sql(target));
    return run_shell(invocation);
  }

  DQLITE_TRY_VALUE(const std::string sql, statements_of(invocation));
  DQLITE_TRY(open_for_sql(target));

  ScriptOutput output(invocation);
  const Status done = target.run_script(
      sql, [&output](const Table& part) { return output.take_part(part); },
      [&output](const Table& part) { return output.take_last(part); });
  output.finish(done.is_ok());
  if (!done && stop_signal() != 0)
    return {Code::kUnknown, "interrupted; statements that had finished may have been committed"};
  return {done.code(), with_command_settings(done.message())};
}

}  // namespace dqlite::ctl
