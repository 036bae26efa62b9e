#include "extension/programs/ctl/shell/shell.h"

#include <unistd.h>

#include <chrono>
#include <csignal>
#include <iostream>
#include <utility>
#include <vector>

#include "codec/base/text/lists.h"
#include "codec/base/text/quoting.h"
#include "codec/base/text/sql_statements.h"
#include "codec/base/text/sql_words.h"
#include "extension/programs/ctl/shell/shell_session.h"
#include "extension/programs/ctl/terminal/line_input.h"
#include "extension/programs/ctl/terminal/result_text.h"
#include "extension/programs/ctl/terminal/standard_streams.h"
#include "extension/programs/ctl/terminal/terminal.h"
#include "extension/programs/ctl/terminal/wording.h"

namespace dqlite::ctl {
namespace {

constexpr const char* kShellHelp =
    "A statement ends with a semicolon, and may span lines.\n"
    "\n"
    "  .tables          list the tables and views\n"
    "  .schema [TABLE]  show the CREATE statements\n"
    "  .quit, Ctrl-D    roll back an open transaction, and exit\n"
    "  Ctrl-C           cancel the running statement, or discard the typed text\n"
    "\n"
    "The prompt has a * while a transaction is open, and a ! after it has failed, until you enter ROLLBACK;\n"
    "After an error in pasted text, the rest is not run, and its transaction is rolled back.\n"
    "After an error in a typed statement, enter COMMIT twice to keep the other changes.\n";

// Input that arrives within this time after an error counts as waiting, because nobody reacts so quickly.
constexpr std::chrono::milliseconds kPauseAfterError{100};
// The rest of a stopped script may pause for this long before a single line is taken for a typed one.
constexpr std::chrono::milliseconds kPauseInScript{1000};

// Omits empty statements.
std::vector<std::string> split_statements(std::string_view sql) {
  std::vector<std::string> statements;
  base::StatementEnds ends;
  size_t begin = 0;
  while (const std::optional<size_t> end = ends.next(sql)) {
    const std::string_view statement = sql.substr(begin, *end - begin);
    if (!base::SqlWords(statement).skip_empty_statements()) statements.emplace_back(statement);
    begin = *end;
  }
  return statements;
}

// Keeps line breaks and tabs, but no other control characters.
std::string printable_lines(std::string_view text) {
  std::string lines;
  for (size_t at = 0; (at = text.find_first_of("\t\r")) != std::string_view::npos; text.remove_prefix(at + 1))
    lines += base::printable_utf8(text.substr(0, at)) + (text[at] == '\t' ? "\t" : "");
  return lines + base::printable_utf8(text);
}

// Shows NULL as a word, and puts a text that would look like it in quotes.
Table with_visible_nulls(Table table) {
  for (std::vector<Cell>& row : table.rows) {
    for (Cell& cell : row) {
      if (codec::trimmed(cell.text) == "NULL") cell.text = base::sql_literal(cell.text);
      if (cell.type == Cell::Type::kNull) cell = {Cell::Type::kText, "NULL"};
    }
  }
  return table;
}

// A script may reach the terminal by a paste or through `ssh -tt`. It must stop at an error, like one from a pipe. So the shell
// stops running statements if the failed one, or the input after it, was waiting before its prompt. It resumes at Ctrl-C,
// or at a line that arrives alone and after its prompt.
class Shell {
 public:
  Shell(const Invocation& invocation, ShellLink& link)
      : invocation_(invocation), session_(link, invocation.target.wait_ms()) {}

  // Returns false if the input has ended in a failure.
  bool run() {
    std::cerr << "End each statement with a semicolon. Enter .help for help, and .quit to exit.\n";
    const std::unique_ptr<LineInput> input = LineInput::open();
    while (!has_quit_) {
      forget_interrupt();
      if (stop_signal() != 0) break;

      std::cerr.clear();  // a signal may have interrupted a write
      if (has_new_error_) wait_for_input(kPauseAfterError);
      if (is_stopped_) wait_for_input(kPauseInScript);
      handle_input(input->read(prompt()));
    }

    if (!typed_.empty()) print_note("the last statement was not run, because it is incomplete");
    const bool has_error = !last_error_.empty() || session_.has_error_in_transaction();
    const bool was_open = session_.finish();
    if (was_open) print_note("the open transaction was rolled back");

    const bool lacks_commit = was_open && was_waiting_;
    return !has_error && typed_.empty() && !lacks_commit;
  }

 private:
  [[nodiscard]] std::string prompt() const {
    std::string text = typed_.empty() ? one_line(invocation_.target.location().database) : "   ...";
    if (session_.transaction() == ShellSession::Transaction::kOpen) text += "*";
    if (session_.transaction() == ShellSession::Transaction::kFailed) text += "!";
    return text + "> ";
  }

  void handle_input(const Result<LineInput::Line>& line) {
    const bool follows_error = std::exchange(has_new_error_, false);
    if (line.is_ok()) {
      if (typed_.empty()) begin_statement(*line, follows_error);
      return handle_line(line->text);
    }

    if (line.status().code() == Code::kInvalid) {
      typed_.clear();
      report(line.status());
      session_.fail_transaction();
      return;
    }

    std::cerr << "\n";
    has_quit_ = line.status().code() == Code::kNotFound;
    if (has_quit_) return;

    typed_.clear();
    last_error_.clear();
    is_stopped_ = false;
  }

  void begin_statement(const LineInput::Line& first_line, bool follows_error) {
    was_waiting_ = first_line.was_waiting;
    if (follows_error && was_waiting_) is_stopped_ = true;
    if (is_stopped_ && !was_waiting_ && !wait_for_input({})) is_stopped_ = false;
  }

  void handle_line(const std::string& line) {
    if (typed_.empty()) {
      typed_ends_ = {};
      const std::vector<std::string> words = base::parts_of(line, " \t\r\n;");
      const bool is_bare_command =
          words.size() == 1 && (words[0] == "help" || words[0] == "quit" || words[0] == "exit");
      if (is_bare_command) return handle_command("." + words[0], line);
      if (!words.empty() && words[0].starts_with('.')) return handle_command(words[0], line);
    }

    typed_ += line;
    while (typed_ends_.next(typed_)) continue;
    if (!typed_ends_.is_between_statements(typed_)) return;

    const std::string sql = std::exchange(typed_, "");
    if (is_stopped_) return discard_statements(sql);
    run_statements(sql);
  }

  void handle_command(const std::string& name, const std::string& line) {
    if (name == ".quit" || name == ".exit") {
      has_quit_ = true;
      return;
    }
    if (is_stopped_) return report_discarded();
    report(run_command(name, line));
  }

  void discard_statements(const std::string& sql) {
    const std::vector<std::string> statements = split_statements(sql);
    for (const std::string& statement : statements) session_.discard(statement);
    if (!statements.empty()) report_discarded();
  }

  // The first error is repeated, because the echo of a long script pushes it off the screen.
  void report_discarded() const {
    std::cerr << "error: not run: the input was already waiting at an earlier failure (" + last_error_ +
                     "); press Enter before you continue\n";
  }

  // As in a script, a statement may depend on the success of those before it.
  void run_statements(const std::string& sql) {
    bool has_failed = false;
    size_t skipped = 0;
    for (const std::string& statement : split_statements(sql)) {
      if (has_failed || stop_signal() != 0) {
        session_.skip(statement);
        skipped++;
        continue;
      }

      const Status done = run_statement(statement);
      report(done);
      has_failed = !done.is_ok();
    }

    if (skipped > 0) print_note("the rest of the line was not run");
  }

  Status run_statement(const std::string& sql) {
    const bool shows_nulls = !invocation_.wants_json() && ::isatty(STDOUT_FILENO) == 1;
    const auto shown = [shows_nulls](const Table& part) {
      return shows_nulls ? with_visible_nulls(part) : part;
    };
    ResultText text(invocation_.wants_json());

    // After Ctrl-C the rows are dropped, until the statement is cancelled and its outcome is known.
    const auto print_part = [&](const Table& part) -> Status {
      const Status written = stop_signal() == 0 ? write_rows(text.of_part(shown(part))) : Status::ok();
      if (written.code() != Code::kIo) return Status::ok();
      return {Code::kIo, "cannot write the rows to standard output; the statement may have taken effect"};
    };
    DQLITE_TRY_VALUE(const ShellSession::Answer answer, session_.run(sql, print_part));
    if (answer.table.rows.empty()) {
      std::cerr << answer.summary << "\n";
      return Status::ok();
    }
    return write_rows(text.of_last_part(shown(answer.table)));
  }

  Status run_command(const std::string& name, const std::string& line) {
    if (name == ".help") {
      std::cerr << kShellHelp;
      return Status::ok();
    }
    if (name == ".tables") {
      return run_statement(
          "SELECT name FROM sqlite_master WHERE type IN ('table', 'view') AND name NOT GLOB 'sqlite_*' ORDER BY name");
    }
    if (name == ".schema") return print_schema(line.substr(line.find(name) + name.size()));

    return {Code::kInvalid,
            "unknown command '" + name + "'; " + suggestion(name, {".help", ".tables", ".schema", ".quit"})};
  }

  // The statements keep their line breaks, which a table would not show.
  Status print_schema(const std::string& argument) {
    std::string sql = "SELECT sql FROM sqlite_master WHERE sql IS NOT NULL";
    if (base::SqlWords words(argument); !words.skip_empty_statements())
      sql += " AND tbl_name = " + base::sql_literal(words.next()) + " COLLATE NOCASE";

    DQLITE_TRY_VALUE(const ShellSession::Answer answer, session_.run(sql));
    if (answer.table.rows.empty()) return {Code::kNotFound, "no such table; .tables lists the tables"};

    std::string text;
    for (const std::vector<Cell>& row : answer.table.rows) text += printable_lines(row[0].text) + ";\n";
    return write_rows(text);
  }

  void report(Status outcome) {
    last_error_.clear();
    if (outcome.is_ok()) return;

    if (outcome.code() != Code::kBusy) session_.note_error();
    has_new_error_ = true;
    is_stopped_ = is_stopped_ || was_waiting_;

    if (outcome.code() == Code::kTimeout) outcome = invocation_.target.with_cause(std::move(outcome));
    std::cerr.clear();
    const std::string text = error_text(with_command_settings(outcome.message()));
    std::cerr << "error: " + text + "\n";
    last_error_ = text.substr(0, text.find('\n'));
  }

  const Invocation& invocation_;
  ShellSession session_;
  std::string typed_;               // the lines of an incomplete statement
  base::StatementEnds typed_ends_;  // of `typed_`
  std::string last_error_;          // empty if the last statement that was run has succeeded
  bool was_waiting_ = false;        // true if the present statement had begun to arrive before its prompt
  bool has_new_error_ = false;      // true from an error until the next line
  bool is_stopped_ = false;         // true while statements are discarded
  bool has_quit_ = false;
};

}  // namespace

Status run_shell(const Invocation& invocation) {
  const Result<std::unique_ptr<ShellLink>> link = ShellLink::open(invocation.target);
  DQLITE_TRY(check_not_stopped());
  if (!link.is_ok()) return {link.status().code(), with_command_settings(link.status().message())};

  // The signal would end the process without restoring the terminal.
  std::signal(SIGPIPE, SIG_IGN);
  const bool has_succeeded = Shell(invocation, **link).run();

  forget_interrupt();
  if (has_succeeded && stop_signal() == 0) return Status::ok();
  return Status::unexplained(Code::kRefused);
}

}  // namespace dqlite::ctl
