#include "extension/sql/shell_connection.h"

#include <algorithm>
#include <utility>

#include "extension/server/gateway/failure.h"
#include "extension/server/gateway/sql_text.h"
#include "extension/sql/key_functions.h"
#include "vfs/sqlite/error_codes.h"

namespace dqlite::extension {
namespace {

// How soon Ctrl-C is noticed.
constexpr std::chrono::milliseconds kShellPollInterval{50};

RemoteFailure not_connected() {
  return {codec::kNotLeader, "the connection to the leader was lost"};
}

}  // namespace

std::optional<RemoteFailure> ShellConnection::connect(sqlite3* handle, std::string location,
                                                      std::chrono::milliseconds timeout) {
  close();
  timeout_ = timeout;
  const Result<raft::tls::Security> security = take_security(handle, location);
  if (!security.is_ok()) return RemoteFailure{SQLITE_ERROR, security.status().message()};

  const size_t slash = location.find('/');
  is_connecting_ = true;
  const Status opened = open(location.substr(0, slash), *security, location.substr(slash + 1));
  is_connecting_ = false;
  if (opened.is_ok()) return std::nullopt;

  const uint64_t code = node_ == nullptr ? 0 : node_->failure_code();
  const bool is_final =
      code != 0 && code != kNotLeaderFailure && code != kNotFoundFailure && code != SQLITE_BUSY;
  close();
  return RemoteFailure{is_final ? SQLITE_ERROR : codec::kNoQuorum, opened.message()};
}

Status ShellConnection::open(const std::string& member, const raft::tls::Security& security,
                             const std::string& database) {
  // Later waits must not end in the middle of a message.
  const Cancel cancels_connecting = [this] { return is_connecting_ && is_cancelled_(); };
  DQLITE_TRY_VALUE(LeaderConnection leader,
                   connect_to_leader_of(member, security, Clock::now() + timeout_, cancels_connecting));
  node_ = std::make_unique<RemoteNode>(std::move(leader.node));
  node_->set_timeout(timeout_);

  DQLITE_TRY(
      node_->ask({.type = codec::RequestType::kOpen, .text = database}, codec::ResponseType::kDatabase));
  const std::string setting = "PRAGMA busy_timeout = " + std::to_string(timeout_.count());
  return node_->ask({.type = codec::RequestType::kExecSql, .text = setting}, codec::ResponseType::kResult)
      .status();
}

std::optional<RemoteFailure> ShellConnection::execute(const std::string& sql) {
  if (node_ == nullptr) return not_connected();

  const Result<ByteView> done =
      node_->ask({.type = codec::RequestType::kExecSql, .text = sql}, codec::ResponseType::kResult);
  if (done.is_ok()) return std::nullopt;
  return failure_of(done.status());
}

std::optional<RemoteFailure> ShellConnection::query(const std::string& sql, std::chrono::milliseconds limit) {
  if (node_ == nullptr) return not_connected();

  const Statement statement{may_write(sql), limit};
  const Status sent = node_->send_request({.type = codec::RequestType::kQuerySql, .schema = 1, .text = sql});
  if (sent.code() == Code::kBusy) return failure_after_interrupt(statement);
  if (!sent.is_ok()) return failure_of(sent);

  running_ = statement;
  return std::nullopt;
}

std::optional<RemoteFailure> ShellConnection::receive(Bytes& message) {
  const Result<bool> is_last = receive_rows(running_->limit, message);
  if (is_last.is_ok() && !*is_last) {
    running_->has_rows = true;
    return std::nullopt;
  }

  const Statement statement = *std::exchange(running_, std::nullopt);
  const Status answered = is_last.status();
  if (answered.code() == Code::kBusy) return failure_after_interrupt(statement);

  std::optional<RemoteFailure> failure;
  if (!answered.is_ok()) failure = failure_of(answered);

  // The interrupt came too late, so the answer is the outcome.
  if (node_ != nullptr && node_->is_interrupting()) {
    const Status confirmation = node_->receive(codec::ResponseType::kRows).status();
    if (confirmation.code() != Code::kBusy) close();
  }
  return failure;
}

// Returns true for the last message. kBusy: the leader has confirmed an interrupt. kRefused: it has sent an error.
Result<bool> ShellConnection::receive_rows(std::chrono::milliseconds limit, Bytes& message) {
  DQLITE_TRY(await_message(limit));
  DQLITE_TRY_VALUE(const ByteView received, node_->receive(codec::ResponseType::kRows));
  DQLITE_TRY_VALUE(const codec::ClientRows rows, codec::decode_rows(received));
  message.assign(received.begin(), received.end());
  return rows.is_last;
}

Status ShellConnection::await_message(std::chrono::milliseconds limit) {
  const Deadline deadline = Clock::now() + limit;
  while (Clock::now() < deadline) {
    if (node_->is_interrupting()) return Status::ok();  // `receive` then waits for `timeout_`
    if (is_cancelled_()) return node_->interrupt();
    if (node_->await_message(std::min(deadline, Clock::now() + kShellPollInterval))) return Status::ok();
  }
  return {Code::kTimeout, "timed out waiting for a response from " + node_->name()};
}

RemoteFailure ShellConnection::failure_of(const Status& status) {
  const uint64_t code = status.code() == Code::kRefused ? node_->failure_code() : kOutcomeUnknown;
  if (code != kNotLeaderFailure && code != kOutcomeUnknown)
    return {static_cast<int>(code), explained_for_ctl(code, status.message())};

  const std::string leader = node_->name();
  close();
  if (code == kOutcomeUnknown) return {codec::kLeadershipLost, status.message()};
  return {codec::kNotLeader, leader + " cannot serve as the leader any more: " + status.message()};
}

RemoteFailure ShellConnection::failure_after_interrupt(const Statement& statement) {
  if (!statement.may_write) return {SQLITE_INTERRUPT, "interrupted"};

  // The leader completes a statement whose RETURNING clause has produced rows.
  if (statement.has_rows) {
    close();
    return {codec::kLeadershipLost, "interrupted while the rows were arriving"};
  }

  // Within a transaction, SQLite may report an interrupt after it has completed the statement.
  (void)execute("ROLLBACK");
  return {SQLITE_INTERRUPT, "interrupted"};
}

}  // namespace dqlite::extension
