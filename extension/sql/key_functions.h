// The work of the SQL functions dqlite_key() and dqlite_client_key(), and the credentials with which a
// connection speaks to other nodes.
//
// A guest asks its host for the path of the key and reads that itself, so no key passes between processes.
// Called on application threads, inside a call of SQLite.
#pragma once

#include <string>

#include "extension/sql/connection_node.h"
#include "raft/tls/keyring.h"

namespace dqlite::extension {

// Returns the fingerprint of the new key.
Result<std::string> make_cluster_key(const SqlRow& arguments);
// Returns the fingerprint of the cluster key that has signed the new one.
Result<std::string> make_client_key(const ConnectionNode& node, const SqlRow& arguments);

Result<raft::tls::Security> security_of(const ConnectionNode& node);
// Takes `?tls=path` or `?tls=off` from the end of `location`, 'host:port/name'. Without either, the node of the
// handle provides the credentials, if there is one. Without a key and without `off`, the user of a local node is checked.
Result<raft::tls::Security> take_security(sqlite3* handle, std::string& location);

}  // namespace dqlite::extension
