// The database of one client: an ordinary connection to a database of the node, and the client's
// prepared statements.
//
// Used by the client's own thread. A statement runs until it is done or interrupted, or the client is
// gone. A client waits for the write lock up to the node's time-out, as any connection does. SQL runs on
// the leader only.
//
// A driver may retry a request that failed (failure.h). So a request that may have taken effect, be it
// in one of several statements, never fails with a code that makes the driver retry it.
#pragma once

#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <string>

#include "extension/node/local_node.h"
#include "extension/server/gateway/client_rights.h"
#include "extension/server/gateway/client_socket.h"
#include "extension/server/gateway/failure.h"
#include "extension/server/gateway/statement_watch.h"

namespace dqlite::extension {

// The transaction that a client believes to be in. It may be gone: rolled back because the client was idle
// for too long, or by SQLite, as after a full disk or a lost leader.
//
// Statements that the client still sends for it would then commit one by one, and stay although its COMMIT
// fails. So an empty transaction replaces the lost one, and all statements fail with the reason
// until the client ends the transaction. Used by the client's own thread, within a request.
class ClientTransaction {
 public:
  // Returns true if a transaction is open whose content would be lost.
  [[nodiscard]] bool is_open(sqlite3* handle) const {
    return handle != nullptr && sqlite3_get_autocommit(handle) == 0 && !gone_;
  }
  void roll_back(sqlite3* handle, const codec::ClientFailure& reason);

  // Called before the statements of a request run; `sql` is their text. Fails with the reason if their
  // transaction is gone.
  Failure begin_request(sqlite3* handle, const char* sql);
  // Called after the request. Notices that SQLite has rolled the transaction back.
  void end_request(sqlite3* handle, const Failure& failure);

 private:
  void replace(sqlite3* handle, const codec::ClientFailure& reason);

  std::optional<codec::ClientFailure> gone_;  // why the transaction is gone; set until the client ends it
  bool was_open_ = false;                     // open before the current request, which is not to end it
};

class ClientDatabase {
 public:
  // All three must outlive this object.
  ClientDatabase(LocalNode& node, ClientSocket& socket, Service& service)
      : node_(&node),
        directory_(node.directory()),
        timeout_ms_(node.settings().timeout_ms),
        socket_(socket),
        service_(service) {}
  // For a guest, whose statements continue even if its node loses leadership (guest_session.h).
  ClientDatabase(std::string directory, int timeout_ms, ClientSocket& socket, Service& service)
      : directory_(std::move(directory)), timeout_ms_(timeout_ms), socket_(socket), service_(service) {}
  // Rolls an open transaction back.
  ~ClientDatabase();
  ClientDatabase(const ClientDatabase&) = delete;
  ClientDatabase& operator=(const ClientDatabase&) = delete;

  // Carries the request out, and sends the answer if that succeeds.
  Failure handle(const codec::ClientRequest& request);
  // Called for a client that is a driver. Drivers retry a request that fails with kOutcomeUnknown, so this
  // client never gets that code.
  void serve_driver() { is_driver_ = true; }
  // Rolls the open transaction back, because the client has been idle. The client's next statements
  // fail with `reason`.
  void roll_back(const codec::ClientFailure& reason);

  [[nodiscard]] bool in_transaction() const { return transaction_.is_open(handle_); }

 private:
  using Parameters = std::span<const codec::Value>;

  Failure open(const codec::ClientRequest& request);
  Failure prepare(const codec::ClientRequest& request);
  Failure finalize(const codec::ClientRequest& request);
  Failure exec(const codec::ClientRequest& request);
  Failure query(const codec::ClientRequest& request);
  Failure exec_sql(const codec::ClientRequest& request);
  Failure query_sql(const codec::ClientRequest& request);
  Failure do_request(const codec::ClientRequest& request);
  Failure set_up();
  Failure watch_statements();
  Failure check(const codec::ClientRequest& request);
  Failure check_leader();
  Failure check_access();
  // `sql` is the text of a request or a tail of it, so a NUL follows its end.
  Failure compile(std::string_view sql, unsigned flags, sqlite3_stmt** statement, std::string_view& tail);
  Failure find(const codec::ClientRequest& request, sqlite3_stmt** statement);
  Failure bind(sqlite3_stmt* statement, Parameters parameters);
  int first_step(sqlite3_stmt* statement);
  int step(sqlite3_stmt* statement);
  // Runs a statement to its end. Drops the rows of one that changes something.
  Failure run(sqlite3_stmt* statement, Parameters parameters);
  Failure send_rows(sqlite3_stmt* statement, Parameters parameters);
  void end_changes(sqlite3_stmt* statement);
  Failure send_result(int64_t changes_before);
  // Returns why the newest call of SQLite failed.
  [[nodiscard]] codec::ClientFailure reason() const;
  [[nodiscard]] codec::ClientFailure for_client(const codec::ClientFailure& failure) const;
  int wait_for_write_lock(int attempt);
  bool may_continue();
  bool is_wanted();
  [[noreturn]] void stop_for_good();

  LocalNode* node_ = nullptr;  // null in a guest
  const std::string directory_;
  const int timeout_ms_;
  ClientSocket& socket_;
  Service& service_;
  bool is_driver_ = false;
  std::string name_;  // of the database, with links resolved
  sqlite3* handle_ = nullptr;
  sqlite3_vfs* vfs_ = nullptr;
  std::unique_ptr<StatementWatch> watch_;  // null if SQLite has the progress callback
  ClientRights rights_;
  std::chrono::steady_clock::time_point busy_deadline_;
  std::map<uint32_t, sqlite3_stmt*> statements_;
  uint32_t next_statement_ = 0;
  ClientTransaction transaction_;
  bool is_committing_ = false;  // SQLite has begun to commit in the current statement
  bool has_effect_ = false;     // a statement of the current request was committed
  bool returns_rows_ = false;   // the current statement returns rows after its changes (RETURNING)
};

}  // namespace dqlite::extension
