// The connection on which the shell runs statements: to the database of a local node, or to the leader. Main thread.
//
// A failure has one of these codes, or any other for an error of the statement:
//
//   kBusy        a stop signal has cancelled the statement
//   kNotLeader   the statement had no effect, and the connection is closed; `connect` may find another leader
//   kUnknown     the statement may or may not have taken effect
#pragma once

#include <memory>
#include <string>

#include "extension/programs/ctl/contact/target.h"

namespace dqlite::ctl {

class ShellLink {
 public:
  // `target` must have opened its database, and must outlive the link.
  static Result<std::unique_ptr<ShellLink>> open(Target& target);
  virtual ~ShellLink() = default;

  // Replaces a lost connection, and then returns true. Must not be called within a transaction.
  virtual Result<bool> reconnect_if_lost() = 0;
  // Runs one statement. If `take_part` is set, it returns only the last part of a large result. Its failures must be kIo.
  virtual Result<Table> run(const std::string& sql, const TakeRows& take_part) = 0;
  // True if a transaction is open. A failure says why the leader has ended it.
  virtual Result<bool> has_transaction() = 0;
  // Ends any open transaction.
  virtual void roll_back() = 0;
  // Cancels `run` after a stop signal. Any thread.
  virtual void interrupt() = 0;
  // Returns what happens to a transaction that is left idle.
  [[nodiscard]] virtual const char* idle_rule() const = 0;
};

}  // namespace dqlite::ctl
