// The connection to the leader on which the shell of dqlite-ctl runs its statements, one at a time (script_table.h).
//
// It never reconnects or repeats a statement by itself, because another connection would lack the transaction. After a failure
// with one of the first three codes below, it is closed, and the leader rolls back an open transaction.
//
//   codec::kNotLeader        the statement had no effect, and another leader may be able to run it
//   codec::kLeadershipLost   the statement was sent, and its outcome is unknown
//   codec::kNoQuorum         `connect` has found no leader
//   SQLITE_INTERRUPT       the statement was cancelled; if it writes, an open transaction was rolled back
//
// All other codes are the leader's. Called on the thread of one SQLite connection.
#pragma once

#include <chrono>
#include <memory>
#include <optional>
#include <string>

#include "extension/sql/leader_database.h"

namespace dqlite::extension {

class ShellConnection {
 public:
  // The calls ask `is_cancelled` while they wait.
  explicit ShellConnection(Cancel is_cancelled) : is_cancelled_(std::move(is_cancelled)) {}

  // Makes one attempt to open a database on the leader that a member names. `location` is as for LeaderDatabase::run.
  // `timeout` also limits later waits for the write lock, and for the confirmation of an interrupt.
  std::optional<RemoteFailure> connect(sqlite3* handle, std::string location,
                                       std::chrono::milliseconds timeout);
  // Begins one statement. `limit` applies to the wait for each message.
  std::optional<RemoteFailure> query(const std::string& sql, std::chrono::milliseconds limit);
  // True from `query` until `receive` has failed or has returned the last message.
  [[nodiscard]] bool has_more_rows() const { return running_.has_value(); }
  // Waits for the next message with rows of that statement.
  std::optional<RemoteFailure> receive(Bytes& message);
  // Runs statements that return no rows and take no time. They cannot be cancelled.
  std::optional<RemoteFailure> execute(const std::string& sql);
  void close() {
    node_.reset();
    running_.reset();
  }

 private:
  struct Statement {
    bool may_write = false;
    std::chrono::milliseconds limit{0};
    bool has_rows = false;
  };

  Status open(const std::string& member, const raft::tls::Security& security, const std::string& database);
  Result<bool> receive_rows(std::chrono::milliseconds limit, Bytes& message);
  Status await_message(std::chrono::milliseconds limit);
  RemoteFailure failure_of(const Status& status);
  RemoteFailure failure_after_interrupt(const Statement& statement);

  const Cancel is_cancelled_;
  std::chrono::milliseconds timeout_{0};
  bool is_connecting_ = false;
  std::unique_ptr<RemoteNode> node_;  // null if the connection is closed
  std::optional<Statement> running_;
};

}  // namespace dqlite::extension
