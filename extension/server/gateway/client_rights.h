// Limits what the SQL of a client may do.
//
// A client may use all databases of the node, and nothing else of the application: no other files, no settings that
// all connections of the process share, and nothing that stops the node. A refused statement fails with
// SQLITE_AUTH, "not authorized". With a client's key it may not change the members either, and with a key for
// reading nothing at all. Neither key reaches a store of --files (extension/node/file_stores.h).
//
// A client's connection ends with each leader, so it gets no lock of the cluster, and none of dqlite's pragmas. PRAGMA locking_mode
// has no effect.
//
// Many applications begin with PRAGMA busy_timeout. It would replace the busy handler, which also notices
// that a client has gone, so here it sets `busy_timeout_ms` instead.
#pragma once

#include <string_view>

#include "raft/tls/rights.h"
#include "vfs/os/sqlite_api.h"

namespace dqlite::extension {

struct ClientRights {
  raft::tls::Rights rights = raft::tls::Rights::kReader;
  int busy_timeout_ms = 0;  // how long the client waits for the write lock
};

// Called on the thread that uses `handle`. `client` must live as long as the handle. Returns an SQLite result code.
[[nodiscard]] int limit_rights(sqlite3* handle, ClientRights& client);
// True if this thread has limited the rights of `handle`. dqlite_query() refuses such a connection.
bool is_client_connection(const sqlite3* handle);
// True for such a connection if its client lacks the rights of a node.
bool has_client_key(const sqlite3* handle);

// Encloses the compilation of a statement. A dump needs PRAGMA writable_schema for its virtual tables, but SQLite's defensive mode
// disables that pragma. So the mode is off for as long as a client with the rights of a node has the pragma on.
class SchemaPragmaScope {
 public:
  // `sql` begins with the statement.
  SchemaPragmaScope(sqlite3* handle, const ClientRights& client, std::string_view sql);
  ~SchemaPragmaScope();
  SchemaPragmaScope(const SchemaPragmaScope&) = delete;
  SchemaPragmaScope& operator=(const SchemaPragmaScope&) = delete;

 private:
  sqlite3* handle_ = nullptr;  // null for other statements and other clients
};

// Adds the function dqlite_run_fence(epoch, claim), with which dqlite_exec() passes on the fence of its process. It can only make
// the connection's own transactions fail.
int register_fence_function(sqlite3* handle);
// Adds the function dqlite_ctl_foreign_keys(0 or 1), which switches the enforcement of foreign keys even within a transaction.
// It returns 1 if the transaction has deferred violations. dqlite-ctl of any later version may call it as a client.
[[nodiscard]] int register_foreign_key_switch(sqlite3* handle);

}  // namespace dqlite::extension
