// Runs the statements of the shell, tracks their transaction, and reports the outcome of each. Main thread.
//
// If a transaction fails to begin, or ends without the user's COMMIT or ROLLBACK, the statements that were meant for it must
// not run in autocommit mode. They may have been pasted, so a message is not enough: the session refuses them until the user
// ends the transaction.
//
// A transaction stays open after an error in one statement. But a script that arrives slowly looks like typing, so such a
// transaction is committed only if the user repeats the COMMIT, or has reacted to the error with ROLLBACK TO.
#pragma once

#include <cstdint>
#include <string>

#include "extension/programs/ctl/shell/shell_link.h"
#include "extension/sql/script_foreign_keys.h"

namespace dqlite::ctl {

class ShellSession {
 public:
  enum class Transaction : uint8_t { kNone, kOpen, kFailed };

  struct Answer {
    Table table{};
    std::string summary{};  // stands in for a table without rows
  };

  // `link` must outlive the session. For `timeout_ms`, a statement that a former leader has refused is retried.
  ShellSession(ShellLink& link, int timeout_ms);
  ShellSession(const ShellSession&) = delete;
  ShellSession& operator=(const ShellSession&) = delete;

  // Runs one statement. The message of a failure also says what became of the transaction. See ShellLink::run for `take_part`.
  Result<Answer> run(const std::string& sql, const TakeRows& take_part = {});
  // Called for a statement that is not run, because an earlier one of the same input has failed.
  void skip(const std::string& sql);
  // Called for a statement of a script that has stopped. Its transaction is rolled back.
  void discard(const std::string& sql);
  // Called after an error, unless the user has caused it with Ctrl-C.
  void note_error();
  // Called when input was discarded, which may have had a BEGIN or a part of a transaction.
  void fail_transaction();
  // Rolls an open transaction back. Returns true if there was one.
  bool finish();

  [[nodiscard]] bool has_error_in_transaction() const {
    return transaction_ == Transaction::kOpen && has_error_;
  }
  [[nodiscard]] Transaction transaction() const { return transaction_; }

 private:
  enum class Kind : uint8_t {
    kBegin,
    kCommit,
    kRollback,
    kRollbackTo,
    kRelease,
    kQuery,
    kChange,
    kQueryOrChange,
    kOther
  };

  static Kind kind_of(const std::string& sql);

  Result<Answer> run_in_failed_transaction(Kind kind);
  Status confirm_commit(const std::string& sql, Kind kind);
  Result<Table> run_with_retries(const std::string& sql, Kind kind, const TakeRows& take_part);
  Status prepare(const std::string& sql, Kind kind);
  Status ensure_connection();
  Result<Answer> after_success(Kind kind, Table table);
  Result<Answer> after_failure(const std::string& sql, Kind kind, Status failure);
  Result<Answer> after_failure_in_transaction(Kind kind, const Status& failure);
  std::string summary_of(Kind kind);
  // Returns an empty text after a failure.
  std::string value_of(const std::string& sql);

  ShellLink& link_;
  const int timeout_ms_;
  Transaction transaction_ = Transaction::kNone;
  extension::ScriptForeignKeys foreign_keys_;
  std::string foreign_key_setting_;  // the user's last one outside a transaction
  std::string total_changes_;        // before a statement of the kind kQueryOrChange
  bool lacks_settings_ = false;      // true from a new connection until it has the setting of foreign keys
  bool has_explained_idle_ = false;
  bool has_error_ = false;  // true if the open transaction has had an error
  // The words of the previous statement, if that was a COMMIT or RELEASE that has failed.
  std::string tried_commit_;
};

}  // namespace dqlite::ctl
