#include "extension/ctl/shell.h"

#include <unistd.h>

#include <cerrno>
#include <csignal>
#include <iostream>
#include <utility>
#include <vector>

#include "codec/base/quoting.h"
#include "codec/base/sql_words.h"
#include "extension/ctl/line_input.h"
#include "extension/ctl/shell_session.h"
#include "extension/ctl/standard_streams.h"
#include "extension/ctl/terminal.h"
#include "extension/ctl/wording.h"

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
    "The prompt has a * while a transaction is open, and a ! after it has failed, until you enter ROLLBACK;\n";

// True if `sql` has only spaces, semicolons and complete comments.
bool has_no_statement(const std::string& sql) {
  return base::SqlWords(sql).skip_empty_statements() && is_complete_sql(sql + "\n;");
}

std::vector<std::string> split_statements(const std::string& sql) {
  std::vector<std::string> statements;
  size_t begin = 0;
  for (size_t end = sql.find(';'); end != std::string::npos; end = sql.find(';', end + 1)) {
    std::string statement = sql.substr(begin, end + 1 - begin);
    if (!is_complete_sql(statement)) continue;

    begin = end + 1;
    if (!has_no_statement(statement)) statements.push_back(std::move(statement));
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

// Writes in small parts, so that Ctrl-C ends a long output.
Status write_rows(std::string_view text) {
  constexpr size_t kPartBytes = 4096;
  while (!text.empty()) {
    const ssize_t count = ::write(STDOUT_FILENO, text.data(), std::min(text.size(), kPartBytes));
    if (count < 0 && errno != EINTR)
      return {Code::kIo, "the statement has succeeded, but its rows cannot be written to standard output"};

    if (count > 0) text.remove_prefix(static_cast<size_t>(count));
    if (!text.empty() && !wait_until_writable(STDOUT_FILENO)) {
      std::cerr << "\n";
      return {Code::kBusy, "interrupted; the statement has succeeded, but not all of its rows were printed"};
    }
  }
  return Status::ok();
}

class Shell {
 public:
  Shell(const Invocation& invocation, ShellLink& link)
      : invocation_(invocation), session_(link, invocation.target.wait_ms()) {}

  void run() {
    std::cerr << "End each statement with a semicolon. Enter .help for help, and .quit to exit.\n";
    const std::unique_ptr<LineInput> input = LineInput::open();
    while (!has_quit_) {
      forget_interrupt();
      if (stop_signal() != 0) break;

      std::cerr.clear();  // a signal may have interrupted a write
      handle_input(input->read(prompt()));
    }

    if (!typed_.empty()) print_note("the last statement was not run, because it is incomplete");
    if (session_.finish()) print_note("the open transaction was rolled back");
  }

 private:
  [[nodiscard]] std::string prompt() const {
    std::string text = typed_.empty() ? one_line(invocation_.target.location().database) : "   ...";
    if (session_.transaction() == ShellSession::Transaction::kOpen) text += "*";
    if (session_.transaction() == ShellSession::Transaction::kFailed) text += "!";
    return text + "> ";
  }

  void handle_input(const Result<std::string>& line) {
    if (line.is_ok()) return handle_line(*line);

    if (line.status().code() == Code::kInvalid) {
      report(line.status());
      session_.fail_transaction();
    } else {
      std::cerr << "\n";
    }
    has_quit_ = line.status().code() == Code::kNotFound;
    if (!has_quit_) typed_.clear();
  }

  void handle_line(const std::string& line) {
    if (typed_.empty()) {
      const std::vector<std::string> words = parts_of(line, " \t\r\n;");
      const bool is_bare_command =
          words.size() == 1 && (words[0] == "help" || words[0] == "quit" || words[0] == "exit");
      if (is_bare_command) return report(run_command("." + words[0], line));
      if (!words.empty() && words[0].starts_with('.')) return report(run_command(words[0], line));
    }

    typed_ += line;
    if (is_complete_sql(typed_) || has_no_statement(typed_)) run_statements(std::exchange(typed_, ""));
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
    DQLITE_TRY_VALUE(const ShellSession::Answer answer, session_.run(sql));
    if (!answer.table.rows.empty())
      return write_rows(invocation_.wants_json() ? json_array(answer.table) + "\n"
                                                 : aligned_text(answer.table));

    std::cerr << answer.summary << "\n";
    return Status::ok();
  }

  Status run_command(const std::string& name, const std::string& line) {
    if (name == ".quit" || name == ".exit") {
      has_quit_ = true;
      return Status::ok();
    }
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
    if (outcome.is_ok()) return;

    if (outcome.code() == Code::kTimeout) outcome = invocation_.target.with_cause(std::move(outcome));
    std::cerr.clear();
    std::cerr << "error: " + error_text(with_command_settings(outcome.message())) + "\n";
  }

  const Invocation& invocation_;
  ShellSession session_;
  std::string typed_;  // the lines of an incomplete statement
  bool has_quit_ = false;
};

}  // namespace

Status run_shell(const Invocation& invocation) {
  const Result<std::unique_ptr<ShellLink>> link = ShellLink::open(invocation.target);
  DQLITE_TRY(check_not_stopped());
  if (!link.is_ok()) return {link.status().code(), with_command_settings(link.status().message())};

  // The signal would end the process without restoring the terminal.
  std::signal(SIGPIPE, SIG_IGN);
  Shell(invocation, **link).run();

  forget_interrupt();
  return stop_signal() == 0 ? Status::ok() : Status::unexplained(Code::kRefused);
}

}  // namespace dqlite::ctl
