// A database on the leader of a cluster, used as a client would: dqlite_query() and
// dqlite_exec() work with it.
//
// Called on application threads, inside a call of SQLite. The statements are no part of the calling
// connection's transaction. One object runs one SQL text, which may have several statements.
#pragma once

#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "codec/base/clock.h"
#include "codec/base/threads/worker.h"
#include "codec/tuple.h"
#include "extension/client/remote_node.h"
#include "extension/server/gateway/guest_session.h"
#include "extension/sql/connection_node.h"
#include "extension/sql/interrupt_probe.h"
#include "extension/sql/recent_leader.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

// A connection to the leader of a cluster, which is found through the node of this process or through any member.
//
// A failure to connect says what is in the way, and nothing was done. After one of the class kTemporary another attempt
// may succeed a moment later.
struct LeaderConnection {
  std::unique_ptr<GuestSession> session;  // null unless a guest serves itself; outlives `node`
  RemoteNode node;
  // True if the leader is the given node of this process, reached without network. A leader that was found by
  // address counts as remote, even if it is this process's own node.
  bool is_here = false;
};

// Asks `member`, 'host:port', who leads. If it names its own address, no second connection is made.
Result<LeaderConnection> connect_to_leader_of(const std::string& member, const raft::tls::Security& security,
                                              Clock::time_point deadline, const Cancel& is_cancelled);

// The failure of SQL that was sent to the leader, with the result code that SQLite returns here.
struct RemoteFailure {
  int code = SQLITE_ERROR;
  std::string message;
};

// Returns the leader's error about a statement of dqlite-ctl, with what it means on the leader and what to do.
std::string explained_for_ctl(uint64_t code, const std::string& message);

class LeaderDatabase {
 public:
  // `script_timeout` is set for a script of dqlite-ctl (script_table.h), whose failures read like those of a local
  // connection.
  explicit LeaderDatabase(sqlite3* handle, std::optional<std::chrono::milliseconds> script_timeout = {})
      : handle_(handle), probe_(handle), script_timeout_(script_timeout) {}

  // Lets a read go straight to a leader that an earlier object has found. `recent` must exist until `run` returns.
  void share_recent_leader(RecentLeader& recent) { recent_leader_ = &recent; }

  // Adds a PRAGMA that `run` sends before the first statement of a script, in every attempt.
  void add_script_setting(const std::string& sql) { script_settings_ += sql + ";"; }

  // Runs `request` on the leader, and on the next leader if that one does not lead any more. `answer` is the
  // body of the first message.
  //
  // `location` is 'host:port/name', with the address of any member; without '/name' the database has the name of
  // this connection's, and `?tls=` may follow (extension/sql/key_functions.h). Unset, it means the database of this
  // connection in its own cluster, which a new node founds for the first statement that writes.
  std::optional<RemoteFailure> run(const std::optional<std::string>& location,
                                   const codec::ClientRequest& request, codec::ResponseType expected,
                                   ByteView& answer);
  // Runs a further statement on the same connection, after the last message of the previous one. It is never sent twice,
  // because another connection would lack the transaction and the settings.
  std::optional<RemoteFailure> run_more(const codec::ClientRequest& request, codec::ResponseType expected,
                                        ByteView& answer);
  // Receives the next message of the same answer.
  std::optional<RemoteFailure> next(codec::ResponseType expected, ByteView& answer);
  // Called after the last message, which is not valid any more on return. Fails if the text has left a
  // transaction open, which is rolled back. Else waits until this node has applied what was written, so
  // that the next SELECT here finds it. A time-out of this wait is no failure: dqlite_last_error() then
  // says what is in the way.
  std::optional<RemoteFailure> finish();
  // The wait of `finish` alone, for a caller that may not read up to the last message.
  void wait_until_seen();

 private:
  struct Target {
    std::string address;  // empty: the leader of this connection's own cluster
    std::string database;
    raft::tls::Security security;  // for `address`
    std::chrono::milliseconds timeout{5000};
  };

  void note_text(std::string_view sql);
  Result<Target> find(std::optional<std::string> location);
  [[nodiscard]] std::optional<RemoteFailure> obstacle(const codec::ClientRequest& request) const;
  auto call_own_node(const auto& request) {
    return own_->call(request, [this] { return is_interrupted(); });
  }
  Result<admin::Route> find_route();
  // In these three, `known_leader` is an address to use without asking the member.
  Result<LeaderConnection> connect_by_address(const std::optional<std::string>& known_leader,
                                              Clock::time_point deadline, const Cancel& is_cancelled);
  Status connect(const std::optional<std::string>& known_leader, Clock::time_point deadline);
  Status ask(const codec::ClientRequest& request, codec::ResponseType expected, ByteView& answer,
             const std::optional<std::string>& known_leader, Clock::time_point deadline);
  Status open_with_settings();
  Status open_and_send(const codec::ClientRequest& request);
  [[nodiscard]] bool is_single_read() const;
  [[nodiscard]] std::optional<std::string> leader_for_read() const;
  bool is_interrupted();
  [[nodiscard]] bool has_fence() const;
  [[nodiscard]] bool may_be_retried(const Status& status) const;
  RemoteFailure failure_of(const Status& status);
  // Rolls back on the leader. Returns whether a transaction was open there; unset if nobody knows.
  std::optional<bool> roll_back();

  sqlite3* handle_;
  InterruptProbe probe_;
  const std::optional<std::chrono::milliseconds> script_timeout_;
  std::string script_settings_;
  RecentLeader* recent_leader_ = nullptr;
  bool was_interrupted_ = false;
  std::optional<ConnectionNode> own_;  // unset if this connection has no node
  Target target_;
  std::string sql_;
  bool may_write_ = false;
  bool may_be_in_transaction_ = false;
  bool is_continued_ = false;  // `run_more` was called
  bool was_asked_ = false;     // the database was opened, and the SQL text was sent or may have been
  bool is_here_ = false;       // see LeaderConnection::is_here
  std::unique_ptr<GuestSession> session_;  // outlives node_
  std::unique_ptr<RemoteNode> node_;
};

// The next two functions convert values between SQLite and the client protocol.

// Returns the arguments of an SQL function, without the first `skip` ones, as parameters of a statement. They
// are valid as long as SQLite does not convert the arguments. kInvalid: a text contains a NUL, and only what
// is before it would arrive.
Result<std::vector<codec::Value>> statement_parameters(int count, sqlite3_value** arguments, int skip);
void set_result(sqlite3_context* context, const codec::Value& value);

}  // namespace dqlite::extension
