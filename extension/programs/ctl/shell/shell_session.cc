#include "extension/programs/ctl/shell/shell_session.h"

#include <optional>
#include <thread>
#include <utility>

#include "codec/base/clock.h"
#include "codec/base/text/sql_words.h"
#include "codec/options/settings.h"
#include "extension/programs/ctl/terminal/terminal.h"

namespace dqlite::ctl {
namespace {

constexpr const char* kRolledBack = "the transaction was rolled back";
constexpr const char* kMayBeCommitted =
    "the transaction may or may not have been committed, so check before you retry it";
constexpr const char* kEnterRollback = "; statements are refused until you enter ROLLBACK;";

Status with_outcome(const Status& failure, const std::string& outcome) {
  return {failure.code(), failure.message() + kNextLine + outcome};
}

// True if `sql` may call a function such as dqlite_remove(), whose effect no rollback undoes.
bool may_call_cluster(const std::string& sql) {
  return codec::lower_case(sql).find("dqlite_") != std::string::npos;
}

// Returns `sql` without its layout and comments.
std::string words_of_statement(const std::string& sql) {
  std::string text;
  for (base::SqlWords words(sql); !words.skip_empty_statements();) text += words.next() + " ";
  return text;
}

}  // namespace

ShellSession::ShellSession(ShellLink& link, int timeout_ms)
    : link_(link), timeout_ms_(timeout_ms), foreign_keys_([&link](const std::string& sql) -> Result<bool> {
        DQLITE_TRY_VALUE(const Table result, link.run(sql, {}));
        return !result.rows.empty() && result.rows[0][0].text == "1";
      }) {}

ShellSession::Kind ShellSession::kind_of(const std::string& sql) {
  base::SqlWords words(sql);
  words.skip_empty_statements();
  const std::string verb = words.next();

  if (verb == "begin" || verb == "savepoint") return Kind::kBegin;
  if (verb == "commit" || verb == "end") return Kind::kCommit;
  if (verb == "release") return Kind::kRelease;
  if (verb == "select" || verb == "values" || verb == "explain") return Kind::kQuery;
  if (verb == "insert" || verb == "replace" || verb == "update" || verb == "delete") return Kind::kChange;
  if (verb == "with") return Kind::kQueryOrChange;
  if (verb != "rollback") return Kind::kOther;

  // ROLLBACK [TRANSACTION [NAME]] TO keeps the transaction open.
  while (!words.rest().empty()) {
    if (words.next() == "to") return Kind::kRollbackTo;
  }
  return Kind::kRollback;
}

Result<ShellSession::Answer> ShellSession::run(const std::string& sql, const TakeRows& take_part) {
  const Kind kind = kind_of(sql);
  if (transaction_ != Transaction::kOpen) has_error_ = false;
  if (transaction_ == Transaction::kFailed) return run_in_failed_transaction(kind);
  DQLITE_TRY(confirm_commit(sql, kind));

  Result<Table> result = run_with_retries(sql, kind, take_part);
  if (!result.is_ok()) return after_failure(sql, kind, result.status());

  tried_commit_.clear();
  if (kind == Kind::kRollbackTo) has_error_ = false;
  return after_success(kind, std::move(*result));
}

void ShellSession::skip(const std::string& sql) {
  if (transaction_ == Transaction::kNone && kind_of(sql) == Kind::kBegin) transaction_ = Transaction::kFailed;
}

void ShellSession::discard(const std::string& sql) {
  if (transaction_ == Transaction::kOpen) {
    fail_transaction();
    print_note(kRolledBack);
  }

  const Kind kind = kind_of(sql);
  if (kind == Kind::kBegin) transaction_ = Transaction::kFailed;
  if (kind == Kind::kCommit || kind == Kind::kRollback) transaction_ = Transaction::kNone;
}

void ShellSession::note_error() {
  has_error_ = true;
}

void ShellSession::fail_transaction() {
  finish();
  transaction_ = Transaction::kFailed;
}

bool ShellSession::finish() {
  if (std::exchange(transaction_, Transaction::kNone) != Transaction::kOpen) return false;
  link_.roll_back();
  return true;
}

Result<ShellSession::Answer> ShellSession::run_in_failed_transaction(Kind kind) {
  if (kind != Kind::kCommit && kind != Kind::kRollback)
    return Status(Code::kRefused, std::string("not run: the transaction has failed") + kEnterRollback);

  transaction_ = Transaction::kNone;
  if (kind == Kind::kRollback) return Answer{.summary = "ok"};
  return Status(Code::kRefused, "COMMIT was not run: the transaction had failed, and has now ended");
}

// A script does not repeat its COMMIT. The release of the outermost savepoint commits, too.
Status ShellSession::confirm_commit(const std::string& sql, Kind kind) {
  const std::string previous = std::exchange(tried_commit_, "");
  if (kind != Kind::kCommit && kind != Kind::kRelease) return Status::ok();

  tried_commit_ = words_of_statement(sql);
  if (!has_error_ || tried_commit_ == previous) return Status::ok();

  const std::string verb = kind == Kind::kCommit ? "COMMIT" : "RELEASE";
  return {Code::kRefused, formatted("{} was not run: a statement of this transaction has failed{}repeat the "
                                    "{} to keep the changes of the other statements, or enter ROLLBACK;",
                                    verb, kNextLine, verb)};
}

// --- running ---

Result<Table> ShellSession::run_with_retries(const std::string& sql, Kind kind, const TakeRows& take_part) {
  constexpr std::chrono::milliseconds kRetryInterval{100};
  const Deadline deadline = Clock::now() + std::chrono::milliseconds(timeout_ms_);
  bool has_passed_rows = false;
  const auto attempt = [&]() -> Result<Table> {
    const Status ready = prepare(sql, kind);
    // Only the outcome of the preparation is unknown, because the statement was not sent.
    if (ready.code() == Code::kUnknown) return Status(Code::kNotLeader, ready.message());
    DQLITE_TRY(ready);

    const auto interrupt = [this] { link_.interrupt(); };
    std::optional<Progress> progress(std::in_place, "running", interrupt);
    if (!take_part) return link_.run(sql, {});

    return link_.run(sql, [&](const Table& part) {
      // The progress line would end up between the rows.
      if (!std::exchange(has_passed_rows, true)) progress.emplace("", interrupt);
      return take_part(part);
    });
  };

  while (true) {
    Result<Table> result = attempt();
    const bool may_retry = result.status().code() == Code::kNotLeader && transaction_ == Transaction::kNone;
    if (!may_retry || has_passed_rows || stop_signal() != 0 || Clock::now() >= deadline) return result;
    std::this_thread::sleep_for(kRetryInterval);
  }
}

Status ShellSession::prepare(const std::string& sql, Kind kind) {
  DQLITE_TRY(ensure_connection());

  if (transaction_ == Transaction::kNone && extension::ScriptForeignKeys::is_setting(sql))
    foreign_key_setting_ = sql;
  DQLITE_TRY(foreign_keys_.before_statement(sql));

  if (kind == Kind::kQueryOrChange) total_changes_ = value_of("SELECT total_changes()");
  return stop_signal() == 0 ? Status::ok() : Status::unexplained(Code::kBusy);
}

// Within a transaction, the test lets a COMMIT on a lost connection fail with a known outcome.
Status ShellSession::ensure_connection() {
  if (transaction_ == Transaction::kOpen) {
    const Progress progress("waiting for the leader");
    DQLITE_TRY_VALUE(const bool is_open, link_.has_transaction());
    return is_open ? Status::ok() : Status(Code::kRefused, "not run: the transaction has ended");
  }

  DQLITE_TRY_VALUE(const bool is_new, with_progress("searching for the leader", {},
                                                    [this] { return link_.reconnect_if_lost(); }));
  if (is_new) {
    lacks_settings_ = true;
    print_note(
        "reconnected to the leader; temporary tables and all PRAGMA settings but foreign_keys were reset");
  }
  if (!lacks_settings_) return Status::ok();

  DQLITE_TRY(foreign_keys_.after_reconnect());
  if (!foreign_key_setting_.empty()) {
    // SQLite may have refused the setting the first time, too.
    Status repeated = link_.run(foreign_key_setting_, {}).status();
    if (!repeated.is_ok() && repeated.code() != Code::kRefused) return repeated;
  }
  lacks_settings_ = false;
  return Status::ok();
}

// --- outcomes ---

Result<ShellSession::Answer> ShellSession::after_success(Kind kind, Table table) {
  if (kind == Kind::kCommit || kind == Kind::kRollback) transaction_ = Transaction::kNone;

  if (kind == Kind::kBegin) {
    transaction_ = Transaction::kOpen;
    if (!std::exchange(has_explained_idle_, true))
      print_note(std::string("a transaction that writes blocks all other writers of the database; ") +
                 link_.idle_rule());
  }

  // The release of the outermost savepoint commits.
  if (kind == Kind::kRelease) {
    const Result<bool> is_open = link_.has_transaction();
    if (!is_open.is_ok()) {
      transaction_ = Transaction::kFailed;
      return with_outcome(is_open.status(), std::string(kMayBeCommitted) + kEnterRollback);
    }
    transaction_ = *is_open ? Transaction::kOpen : Transaction::kNone;
  }

  std::string summary = table.rows.empty() ? summary_of(kind) : "";
  return Answer{std::move(table), std::move(summary)};
}

std::string ShellSession::summary_of(Kind kind) {
  if (kind == Kind::kCommit) return "committed";
  if (kind == Kind::kRollback) return "rolled back";
  if (kind == Kind::kQuery) return "no rows";
  if (kind != Kind::kChange && kind != Kind::kQueryOrChange) return "ok";

  if (kind == Kind::kQueryOrChange) {
    const std::string total = value_of("SELECT total_changes()");
    if (total.empty() || total_changes_.empty()) return "ok";
    if (total == total_changes_) return "no rows";
  }

  const std::string count = value_of("SELECT changes()");
  if (count.empty()) return "ok";
  return count + (count == "1" ? " row changed" : " rows changed");
}

std::string ShellSession::value_of(const std::string& sql) {
  const Result<Table> result = link_.run(sql, {});
  return result.is_ok() && !result->rows.empty() ? result->rows[0][0].text : "";
}

Result<ShellSession::Answer> ShellSession::after_failure(const std::string& sql, Kind kind, Status failure) {
  if (failure.code() == Code::kBusy) {
    failure = {Code::kBusy, may_call_cluster(sql)
                                ? "interrupted; a function that changes the cluster may have taken effect"
                                : "interrupted; the statement was cancelled"};
  }
  if (transaction_ == Transaction::kOpen) return after_failure_in_transaction(kind, failure);

  if (kind == Kind::kBegin) {
    link_.roll_back();
    transaction_ = Transaction::kFailed;
    return with_outcome(failure, std::string("the transaction has not begun") + kEnterRollback);
  }

  const bool may_have_effect = kind != Kind::kQuery || may_call_cluster(sql);
  if (failure.code() != Code::kUnknown || !may_have_effect) return failure;
  return with_outcome(failure,
                      "the statement may or may not have taken effect, so check before you retry it");
}

Result<ShellSession::Answer> ShellSession::after_failure_in_transaction(Kind kind, const Status& failure) {
  const bool may_be_committed =
      failure.code() == Code::kUnknown && (kind == Kind::kCommit || kind == Kind::kRelease);
  if (may_be_committed) link_.roll_back();

  const Result<bool> is_open = link_.has_transaction();
  if (is_open.is_ok() && *is_open) return with_outcome(failure, "the transaction is still open");

  const bool was_ended_by_user = kind == Kind::kCommit || kind == Kind::kRollback;
  transaction_ = was_ended_by_user ? Transaction::kNone : Transaction::kFailed;
  if (kind == Kind::kRollback) return Answer{.summary = "rolled back"};

  const std::string outcome = may_be_committed ? kMayBeCommitted : kRolledBack;
  return with_outcome(failure, was_ended_by_user ? outcome : outcome + kEnterRollback);
}

}  // namespace dqlite::ctl
